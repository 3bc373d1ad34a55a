using Flotilla.Data;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// <c>RANDOMKEY</c>. Keys are stored in order and can't be accessed by rank, so the search treats them as a prefix tree. A fork is a prefix
/// after which the keys differ, and a branch is all keys that continue a fork with the same byte. The search takes a random branch at each
/// fork until few keys are left. Any key can be returned, but a key in a small branch is more likely.
/// </summary>
internal sealed class RandomKey(RedisClient client)
{
    /// <summary>When at most this many keys are left, one of them is chosen uniformly.</summary>
    private const int FewKeys = 128;

    /// <summary>The maximum number of branches that are examined at one fork, because each branch costs a scan.</summary>
    private const int MaxBranches = 16;

    private string? _error;

    /// <summary>Executes <c>RANDOMKEY</c>.</summary>
    public static async ValueTask RunAsync(RedisClient client, RespCommand command)
    {
        var search = new RandomKey(client);
        var key = await search.FindAsync();
        if (search._error is null && key is null)
        {
            client.Reply.WriteNull();
            return;
        }

        await (search._error is { } problem ? client.Fail(problem) : client.ReplyWith(key));
    }

    private static T AnyOf<T>(List<T> items) => items[Machine.Current.Random.Next(items.Count)];

    private async Task<byte[]?> FindAsync()
    {
        byte[] prefix = [];
        byte[]? chosen = null; // The result if the chosen branch is deleted during the search.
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

    // Finds the longest prefix that is shared by all keys that start with `prefix`. `keys` are the first of those keys.
    private async Task<byte[]> FindForkAsync(byte[] prefix, List<byte[]> keys)
    {
        // A binary search for the length. A candidate is shared by all keys if no key sorts after the keys that begin with the candidate.
        var sharedLength = prefix.Length;
        var maxLength = keys[0].AsSpan().CommonPrefixLength(keys[^1]);
        while (sharedLength < maxLength)
        {
            var middle = (sharedLength + maxLength + 1) / 2;
            if (await NextBranchAsync(prefix, keys[0][..middle]) is null)
            {
                sharedLength = middle;
            }
            else
            {
                maxLength = middle - 1;
            }
        }

        return keys[0][..sharedLength];
    }

    // Returns the first key of several neighbouring branches, starting at a random branch.
    // A key that ends at the fork is a branch of its own.
    private async Task<List<byte[]>> FirstKeysOfBranchesAsync(byte[] fork, byte[] first)
    {
        List<byte[]> branches = [await FirstAsync(fork, from: [.. fork, (byte)Machine.Current.Random.Next(256)]) ?? first];
        while (branches.Count < MaxBranches)
        {
            var next = branches[^1].Length == fork.Length
                ? await FirstAsync(fork, from: [.. fork, 0])
                : await NextBranchAsync(fork, branches[^1][..(fork.Length + 1)]);
            next ??= first; // After the last branch, wrap around to the first one.
            var isBackAtStart = next.Take(fork.Length + 1).SequenceEqual(branches[0].Take(fork.Length + 1));
            if (isBackAtStart)
            {
                break;
            }

            branches.Add(next);
        }

        return branches;
    }

    // Finds the first key with the prefix that sorts after all keys of the branch; null if there is none.
    private async Task<byte[]?> NextBranchAsync(byte[] prefix, byte[] branch) =>
        Prefixes.Behind(branch) is { } from && from.AsSpan().StartsWith(prefix) ? await FirstAsync(prefix, from) : null;

    private async Task<byte[]?> FirstAsync(byte[] prefix, byte[] from) => (await ReadAsync(prefix, from, count: 1)).Keys.FirstOrDefault();

    // Returns no keys after an error, which ends the search.
    private async Task<(List<byte[]> Keys, bool MayHaveMore)> ReadAsync(byte[] prefix, byte[] from, int count)
    {
        var listing = new Listing(client, prefix);
        var keys = new List<byte[]>();
        _error ??= await listing.ForEachPageAsync(Take, () => keys.Count >= count, listing.RecordKeyOf(from), count);
        return (keys, keys.Count >= count);

        ValueTask<string?> Take(IReadOnlyList<Record> records)
        {
            keys.AddRange(records.Select(record => listing.KeyOf(record).ToArray()));
            return default;
        }
    }
}
