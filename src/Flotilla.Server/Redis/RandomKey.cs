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

    // The first key behind all that have this prefix; null if there is none.
    private static byte[]? Behind(byte[] prefix) =>
        prefix.AsSpan().LastIndexOfAnyExcept(byte.MaxValue) is >= 0 and var last ? [.. prefix[..last], (byte)(prefix[last] + 1)] : null;

    private async Task<byte[]?> FindAsync()
    {
        byte[] prefix = [];
        byte[]? chosen = null; // It is the answer if its branch is deleted meanwhile.
        while (true)
        {
            var keys = await ReadAsync(prefix, from: prefix, FewKeys);
            if (keys.Count < FewKeys)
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

    // A key that ends at the fork is a branch of its own.
    private async Task<List<byte[]>> FirstKeysOfBranchesAsync(byte[] fork, byte[] first)
    {
        var branches = new List<byte[]>();
        for (var key = first; key is not null;)
        {
            branches.Add(key);
            key = key.Length == fork.Length
                ? (await ReadAsync(fork, from: [.. fork, 0], count: 1)).FirstOrDefault()
                : await NextBranchAsync(fork, key[..(fork.Length + 1)]);
        }

        return branches;
    }

    // The first key with a prefix behind one of its branches; null for none.
    private async Task<byte[]?> NextBranchAsync(byte[] prefix, byte[] branch) =>
        Behind(branch) is { } from && from.AsSpan().StartsWith(prefix) ? (await ReadAsync(prefix, from, count: 1)).FirstOrDefault() : null;

    // After an error it finds nothing, so the search ends.
    private async Task<List<byte[]>> ReadAsync(byte[] prefix, byte[] from, int count)
    {
        var listing = new Listing(client, prefix);
        var keys = new List<byte[]>();
        _problem ??= await listing.ForEachPageAsync(
            records =>
            {
                keys.AddRange(records.Select(record => listing.KeyOf(record).ToArray()));
                return default;
            },
            () => keys.Count >= count,
            listing.RecordKeyOf(from),
            count);
        return keys;
    }
}
