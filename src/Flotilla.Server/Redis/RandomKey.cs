using Flotilla.Data;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// <c>RANDOMKEY</c>. Keys are stored in order, and have no ranks. So it sees them as a tree of prefixes, and takes a random branch at each
/// fork, until few keys are left. Any key can come, but one in a small branch comes more often.
/// </summary>
internal sealed class RandomKey(RedisClient client)
{
    /// <summary>Among so few keys it chooses evenly.</summary>
    private const int FewKeys = 128;

    /// <summary>Each branch costs a scan, so it looks at no more of one fork.</summary>
    private const int MaxBranches = 16;

    private string? _problem;

    /// <summary>Carries out the command.</summary>
    public static async ValueTask RunAsync(RedisClient client, RespCommand command)
    {
        var search = new RandomKey(client);
        var key = await search.FindAsync();
        if (search._problem is null && key is null)
        {
            client.Reply.WriteNull();
            return;
        }

        await (search._problem is { } problem ? client.Fail(problem) : client.ReplyWith(key));
    }

    private static T AnyOf<T>(List<T> items) => items[Machine.Current.Random.Next(items.Count)];

    private async Task<byte[]?> FindAsync()
    {
        byte[] prefix = [];
        byte[]? chosen = null; // It is the answer if its branch is deleted meanwhile.
        while (true)
        {
            var (keys, mayHaveMore) = await ReadAsync(prefix, from: prefix, FewKeys);
            if (!mayHaveMore)
            {
                return keys is [] ? chosen : AnyOf(keys);
            }

            var fork = await FindForkAsync(prefix, keys);
            chosen = AnyOf(await FirstKeysOfBranchesAsync(fork, keys[0]));
            if (chosen.Length == fork.Length)
            {
                return chosen;
            }

            prefix = chosen[..(fork.Length + 1)];
        }
    }

    // The longest prefix that all keys with this one share. The given keys are the first of them.
    private async Task<byte[]> FindForkAsync(byte[] prefix, List<byte[]> keys)
    {
        var shared = prefix.Length;
        for (var most = keys[0].AsSpan().CommonPrefixLength(keys[^1]); shared < most;)
        {
            var middle = (shared + most + 1) / 2;
            if (await NextBranchAsync(prefix, keys[0][..middle]) is null)
            {
                shared = middle;
            }
            else
            {
                most = middle - 1;
            }
        }

        return keys[0][..shared];
    }

    // The first keys of some neighbouring branches, from a random one on. A key that ends at the fork is a branch of its own.
    private async Task<List<byte[]>> FirstKeysOfBranchesAsync(byte[] fork, byte[] first)
    {
        List<byte[]> branches = [await FirstAsync(fork, from: [.. fork, (byte)Machine.Current.Random.Next(256)]) ?? first];
        while (branches.Count < MaxBranches)
        {
            var next = branches[^1].Length == fork.Length
                ? await FirstAsync(fork, from: [.. fork, 0])
                : await NextBranchAsync(fork, branches[^1][..(fork.Length + 1)]);
            next ??= first;
            if (next.Take(fork.Length + 1).SequenceEqual(branches[0].Take(fork.Length + 1)))
            {
                break;
            }

            branches.Add(next);
        }

        return branches;
    }

    // The first key with a prefix behind one of its branches; null for none.
    private async Task<byte[]?> NextBranchAsync(byte[] prefix, byte[] branch) =>
        Prefixes.Behind(branch) is { } from && from.AsSpan().StartsWith(prefix) ? await FirstAsync(prefix, from) : null;

    private async Task<byte[]?> FirstAsync(byte[] prefix, byte[] from) => (await ReadAsync(prefix, from, count: 1)).Keys.FirstOrDefault();

    // After an error it finds nothing, so the search ends.
    private async Task<(List<byte[]> Keys, bool MayHaveMore)> ReadAsync(byte[] prefix, byte[] from, int count)
    {
        var listing = new Listing(client, prefix);
        var keys = new List<byte[]>();
        _problem ??= await listing.ForEachPageAsync(Take, () => keys.Count >= count, listing.RecordKeyOf(from), count);
        return (keys, keys.Count >= count);

        ValueTask<string?> Take(IReadOnlyList<Record> records)
        {
            keys.AddRange(records.Select(record => listing.KeyOf(record).ToArray()));
            return default;
        }
    }
}
