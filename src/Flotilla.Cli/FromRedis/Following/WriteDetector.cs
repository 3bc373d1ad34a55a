using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// Decides whether clients write to the copied keys during the final check. Not every reported key was written: Redis also reports keys
/// that expire, and keys of the same name in databases that are not copied. One caller at a time.
/// </summary>
/// <param name="session">The session.</param>
/// <param name="feeds">The feeds, whose last poll began the check.</param>
/// <param name="source">An open source that nobody else uses.</param>
internal sealed class WriteDetector(SessionState session, SourceFeeds feeds, RedisSource source)
{
    private const int KeysPerBatch = 500;
    private const int MaxExamples = 3;
    private readonly ServerState[] _statesAtStart = feeds.States;

    // The record keys of the reported keys that Redis does not have. They have expired, were deleted, or never existed in that database.
    private readonly List<byte[]> _absent = [];
    private long _reportedCount;

    /// <summary>Examines the keys of a poll. Returns the evidence of a write; null if there is none.</summary>
    public async Task<string?> FindWriteAsync(List<byte[]> reported)
    {
        var reader = session.Options.ReaderOf(source);
        var present = new List<byte[]>();
        foreach (var database in await session.Progress.Databases.RefreshAsync(source))
        {
            foreach (var ofMaster in reported.GroupBy(key => source.OwnerOf(database, key)))
            {
                var keys = ofMaster.Where(key => reader.KeyRefusal(ofMaster.Key, key) is null).ToList();
                foreach (var (key, expiry) in keys.Zip(await KeyReader.ExpiriesAsync(ofMaster.Key, keys)))
                {
                    (expiry == KeyReader.Absent ? _absent : present).Add(source.RecordKeyOf(database, key));
                }
            }
        }

        // A poll reads the counters before it takes the keys, so its own counters may lack the write of a reported key.
        var activity = feeds.WritesBetween(_statesAtStart, await feeds.ReadStatesAsync());
        if (activity != WriteActivity.None && present.Count > 0)
        {
            return Written(present);
        }

        _reportedCount += reported.Count;
        return activity == WriteActivity.Some && await ConcernsCopiedKeysAsync() ? Written([.. reported]) : null;
    }

    /// <summary>
    /// Returns the evidence that a reported key was deleted before it was due to expire; null if there is none. Call it when all earlier
    /// changes are applied.
    /// </summary>
    public async Task<string?> FindDeletionAsync()
    {
        var client = session.Options.Client;
        var retries = session.Retries;
        foreach (var keys in _absent.Chunk(KeysPerBatch))
        {
            var reads = Array.ConvertAll(keys, static key => BatchCommand.Get(key));
            var results = await retries.BatchAsync(() => client.BatchAsync(reads, cancel: retries.Stop));
            var soonMs = retries.Time.UtcMs() + session.Options.ToleranceMs;
            foreach (var (key, record) in keys.Zip(results))
            {
                if (record.Outcome != CallOutcome.NotFound && (record.ExpiresAt?.ToUnixTimeMilliseconds() ?? long.MaxValue) > soonMs)
                {
                    return Written([key]);
                }
            }
        }

        return null;
    }

    /// <summary>The reason of the verdict for keys that were written.</summary>
    public static string Written(List<byte[]> keys)
    {
        var examples = keys.Select(static key => $"\"{Findings.Show(key)}\"").Distinct(StringComparer.Ordinal).Take(MaxExamples);
        return $"Redis is still being written{(keys.Count > 0 ? $", for example {string.Join(' ', examples)}" : "")}";
    }

    // The counters also reveal writes that leave no key behind, such as a job that is pushed and popped. But they count all keys.
    private async Task<bool> ConcernsCopiedKeysAsync()
    {
        if (!(await source.NonEmptyDatabasesAsync()).IsSubsetOf(source.Databases))
        {
            return false; // The writes may belong to another database.
        }

        // Only matching keys are reported. Apart from a write, the cause of a report can only be an expiry or an eviction.
        var removals = -_statesAtStart.Sum(static state => ServerState.RemovalsIn(state.Stats));
        foreach (var server in source.Servers)
        {
            removals += ServerState.RemovalsIn(await server.CallOneOptionalAsync("INFO stats"));
        }

        return source.MatchesAll || _reportedCount > removals;
    }
}
