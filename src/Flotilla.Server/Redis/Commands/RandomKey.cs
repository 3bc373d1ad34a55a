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
        if (search._error is { } error)
        {
            await client.Fail(error);
        }
        else if (key is null)
        {
            client.Reply.WriteNull();
        }
        else
        {
            await client.ReplyWith(key);
        }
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
                return chosen; // The key ends at the fork, so it is the only key of its branch.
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
    // A key that ends at the fork is a branch of its own. `first` is the smallest key that begins with the fork.
    private async Task<List<byte[]>> FirstKeysOfBranchesAsync(byte[] fork, byte[] first)
    {
        var branchPrefixLength = fork.Length + 1;
        var randomByte = (byte)Machine.Current.Random.Next(256);
        List<byte[]> branches = [await FirstAsync(fork, from: [.. fork, randomByte]) ?? first];
        while (branches.Count < MaxBranches)
        {
            var previous = branches[^1];
            var endsAtFork = previous.Length == fork.Length;
            var next = endsAtFork
                ? await FirstAsync(fork, from: [.. fork, 0])
                : await NextBranchAsync(fork, previous[..branchPrefixLength]);
            next ??= first; // After the last branch, wrap around to the first one.
            var isBackAtStart = next.Take(branchPrefixLength).SequenceEqual(branches[0].Take(branchPrefixLength));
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
