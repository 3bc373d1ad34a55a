using System.Text;
using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.FromRedis;

/// <summary>What a comparison of the key counts has shown.</summary>
internal enum CountResult
{
    /// <summary>One side does not report the number of the copied keys.</summary>
    Unknown,

    /// <summary>All counts agree.</summary>
    Equal,

    /// <summary>The counts of keys without a TTL agree. The other counts differ, which the expiry of keys can explain.</summary>
    EqualWithoutTtl,

    /// <summary>The counts differ.</summary>
    Different,
}

/// <summary>
/// Compares the number of keys in each database. It reads only counters, so its duration does not depend on the data. Keys with and without
/// a TTL are counted apart, because Redis goes on counting an expired key until it happens to find it, which can take minutes.
/// </summary>
/// <param name="source">The Redis.</param>
/// <param name="client">Flotilla.</param>
/// <param name="retries">Decides how long to retry.</param>
internal sealed class KeyCounts(RedisSource source, FlotillaClient client, CopyRetries retries)
{
    // The counters of a node can lag behind its writes for a moment, so only a difference that lasts counts.
    private const int MaxAttempts = 5;

    // A replica lists at most this many databases, besides the sharded one.
    private const int MaxListedDatabases = 64;

    /// <summary>Returns how many keys of a database are known to be missing in Flotilla, because they can't be copied.</summary>
    public required Func<int, long> RefusedIn { get; init; }

    /// <summary>False if no key has been due to expire since all keys were compared.</summary>
    public required bool MayHaveExpired { get; init; }

    /// <summary>Compares, and adds each database whose counts differ to the findings.</summary>
    public async Task<CountResult> CompareAsync(Findings differences)
    {
        for (var attempt = 1; ; attempt++)
        {
            if (await ReadSurplusesAsync() is not { } surpluses)
            {
                return CountResult.Unknown;
            }

            var differing = surpluses.FindAll(surplus => UnexplainedIn(surplus) != 0);
            if (differing.Count == 0)
            {
                var agreeWithTtl = !MayHaveExpired || surpluses.TrueForAll(static surplus => surplus.WithTtl == 0);
                return agreeWithTtl ? CountResult.Equal : CountResult.EqualWithoutTtl;
            }

            if (attempt == MaxAttempts)
            {
                foreach (var surplus in differing)
                {
                    var keys = UnexplainedIn(surplus);
                    var reason = keys > 0 ? "fewer keys in Flotilla, in database" : "more keys in Flotilla, in database";
                    differences.Add(reason, Encoding.ASCII.GetBytes($"db{surplus.Database}"), Math.Abs(keys));
                }

                return CountResult.Different;
            }

            await retries.PauseAsync();
        }
    }

    // The number of keys that Flotilla lacks without a known reason. It is negative if Flotilla has too many.
    private long UnexplainedIn(Surplus surplus)
    {
        var withTtl = MayHaveExpired ? 0 : surplus.WithTtl;
        var missing = Math.Max(surplus.WithoutTtl, 0) + Math.Max(withTtl, 0);
        var refused = RefusedIn(surplus.Database);
        return missing > refused ? missing - refused : Math.Min(surplus.WithoutTtl, 0) + Math.Min(withTtl, 0);
    }

    // Returns null if a count is not available.
    private async Task<List<Surplus>?> ReadSurplusesAsync()
    {
        if (!source.MatchesAll || await ReadRedisAsync() is not { } inRedis
            || await retries.RepeatAsync(TryReadFlotillaAsync) is not { } shards)
        {
            return null;
        }

        var surpluses = new List<Surplus>();
        foreach (var database in source.Databases)
        {
            var name = source.TargetOf(database)?.Name ?? KeyspaceDocument.Sharded;
            var ours = shards.SelectMany(static shard => shard).Where(counts => counts.Name == name).ToList();
            if (ours.Count == 0 && shards.Exists(static shard => shard.Count > MaxListedDatabases))
            {
                return null;
            }

            var theirs = inRedis.FindAll(line => line.Database == database);
            var all = theirs.Sum(static line => line.Keys) - ours.Sum(static counts => counts.Keys);
            var withTtl = theirs.Sum(static line => line.Expiring!.Value) - ours.Sum(static counts => counts.Expiring);
            surpluses.Add(new Surplus(database, all - withTtl, withTtl));
        }

        return surpluses;
    }

    private async Task<List<Keyspace>?> ReadRedisAsync()
    {
        var all = new List<Keyspace>();
        foreach (var server in source.Servers)
        {
            if (await Keyspace.ReadAsync(server) is not { } lines || lines.Exists(static line => line.Expiring is null))
            {
                return null;
            }

            all.AddRange(lines);
        }

        return all;
    }

    // Returns the counts of each shard's leader. During a slot move two shards count the same records, and in the modes quorum and async
    // the counts lack the latest writes. Nodes of release 1.10.0 report none.
    private async Task<(List<IReadOnlyList<KeyspaceDocument>>? Shards, CallOutcome Outcome, CallError? Error)> TryReadFlotillaAsync()
    {
        var shards = (await retries.ReadAsync(() => client.StatusAsync(retries.Stop))).Shards;
        if (shards.Any(static shard => shard.Moves is not null || shard.Mode is "quorum" or "async"))
        {
            return (null, CallOutcome.Ok, null);
        }

        var counts = new List<IReadOnlyList<KeyspaceDocument>>();
        var withSlots = shards.Where(static shard => shard.Slots > 0);
        foreach (var ofLeader in withSlots.GroupBy(static shard => shard.Leader, StringComparer.Ordinal))
        {
            var report = ofLeader.Key is { } leader ? (await client.RaftStatusOfAsync(leader, retries.Stop)).Document : null;
            foreach (var shard in ofLeader)
            {
                if (report?.Shards.FirstOrDefault(replica => replica.Shard == shard.Id && replica.Role is "leader") is not { } replica)
                {
                    return (null, CallOutcome.Unavailable, new CallError("no_quorum", $"no leader of shard {shard.Id} answers", 0));
                }

                if (replica.Keyspace is null)
                {
                    return (null, CallOutcome.Ok, null);
                }

                counts.Add(replica.Keyspace);
            }
        }

        return (counts, CallOutcome.Ok, null);
    }

    // How many more keys a database has in Redis than in Flotilla.
    private sealed record Surplus(int Database, long WithoutTtl, long WithTtl);
}
