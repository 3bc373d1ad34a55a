using Flotilla.Backup.Rebuild;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Compares Flotilla with a Redis in two scans, so that neither side's keys must fit in memory. The scan of Flotilla finds extra records.
/// The scan of Redis finds missing keys, and differing values and expiry times. An instance runs once.
/// </summary>
/// <param name="source">The Redis.</param>
/// <param name="reader">Reads its keys.</param>
/// <param name="client">Flotilla.</param>
/// <param name="retries">Retries calls, and shows the progress.</param>
/// <param name="toleranceMs">By how much the expiry times may differ.</param>
internal sealed class Comparison(RedisSource source, KeyReader reader, FlotillaClient client, CopyRetries retries, long toleranceMs)
{
    private const string ExtraReason = "only in Flotilla";
    private const string NotDeletedReason = "only in Flotilla, and not deleted since their database is empty in Redis";
    private const int MinSampleOfLink = 50;
    private static readonly TimeSpan SampleTime = TimeSpan.FromSeconds(2);

    private readonly KeyComparison _values = new(source, reader, client, retries, toleranceMs);
    private readonly Dictionary<int, long> _refused = [];
    private long _listed;
    private long _compared;

    /// <summary>Keys of Redis that were compared.</summary>
    public long Compared => Interlocked.Read(ref _compared);

    /// <summary>Records that were deleted because Redis does not have them.</summary>
    public long Deleted { get; private set; }

    /// <summary>How Flotilla differs.</summary>
    public Findings Differences { get; } = new();

    /// <summary>What Flotilla can't hold.</summary>
    public Findings NotCopied { get; } = new();

    /// <summary>Takes the keys that differ or can't be copied, which are then not reported; null to report them.</summary>
    public IRepairs? Repairs { get; init; }

    /// <summary>The number of keys of a database that Flotilla lacks because they can't be copied.</summary>
    public long RefusedIn(int database) => _refused.GetValueOrDefault(database);

    /// <summary>Compares. With <paramref name="deletesExtra"/> it deletes the matching records that Redis does not have.</summary>
    public async Task RunAsync(bool deletesExtra)
    {
        var keys = await source.CountAsync(NotCopied);

        // Records of a database that is empty in Redis are never deleted, because the user has probably named the wrong Redis. So a run
        // that deletes asks Redis which databases are empty now. Other runs treat only the databases that they do not read as empty.
        var emptyDatabases = await source.Databases.ToAsyncEnumerable()
            .Where(async (database, _) => deletesExtra ? await source.IsEmptyAsync(database) : !source.Has(database))
            .ToListAsync(retries.Stop);
        if (emptyDatabases.Count == source.Databases.Count)
        {
            throw new CopyException("this database of Redis is empty, so --delete-extra would delete every record. Nothing was deleted");
        }

        // The number of matching keys is known only if the pattern matches all keys.
        var total = source.MatchesAll ? keys : 0;
        await retries.ShowAsync("comparing keys", total, () => Interlocked.Read(ref _listed), async () =>
        {
            foreach (var database in source.Databases)
            {
                await WalkFlotillaAsync(database, emptyDatabases.Contains(database), deletesExtra);
            }
        });
        await retries.ShowAsync("comparing values", total, () => Compared, WalkRedisAsync);
        await source.CheckLayoutAsync();
        await source.WarnAsync();
    }

    /// <summary>
    /// Compares some keys instead of all, for a limited time. The order of <c>SCAN</c> has nothing to do with the names or the ages of
    /// keys, so its first keys are a random sample. A large collection is compared by its length.
    /// </summary>
    /// <param name="maxKeys">About how many keys of Redis to compare, unless the time runs out first.</param>
    /// <param name="isExcused">Whether a record is already known to differ, by its key.</param>
    public async Task SampleAsync(int maxKeys, Func<byte[], bool> isExcused)
    {
        var keysPerLink = Math.Max(MinSampleOfLink, maxKeys / source.Links.Count);
        foreach (var link in source.Links)
        {
            var started = retries.Time.GetTimestamp();
            var target = Compared + keysPerLink;
            await foreach (var group in ReadSampleAsync(link, Math.Min(keysPerLink, RedisSource.PageKeys)))
            {
                var keys = group.FindAll(key => key.Refusal is null && !isExcused(source.RecordKeyOf(link.Database, key.Key)));
                foreach (var mismatch in await _values.CompareQuicklyAsync(link, keys))
                {
                    Report(Differences, mismatch.Reason, link.Database, mismatch.Key);
                }

                _compared += keys.Count;
                if (Compared >= target || retries.Time.GetElapsedTime(started) >= SampleTime / source.Links.Count)
                {
                    break;
                }
            }
        }

        foreach (var database in source.Databases)
        {
            await WalkFlotillaAsync(database, isEmpty: !source.Has(database), deletesExtra: false, maxPages: 1);
        }
    }

    // Also returns an empty group for each page, so that the caller can stop a scan in which no key matches.
    private async IAsyncEnumerable<List<SourceKey>> ReadSampleAsync(RedisLink link, int pageKeys)
    {
        var cursor = "0";
        do
        {
            (cursor, var keys) = await RedisSource.ScanPageAsync(link, cursor, source.Match, pageKeys);
            await foreach (var group in reader.ReadAsync(link, keys))
            {
                yield return group;
            }

            yield return [];
        }
        while (cursor is not "0");
    }

    private async Task WalkFlotillaAsync(int database, bool isEmpty, bool deletesExtra, long maxPages = long.MaxValue)
    {
        var prefix = source.PrefixOf(database);
        var matching = RedisDatabase.KeyOf(prefix, Glob.PrefixOf(source.Match));
        string? cursor = null;
        var pages = 0L;
        do
        {
            var page = await retries.ReadAsync(() => client.ListAsync(matching, 1000, cursor, retries.Stop));
            var records = page.Items.Select(static item => (Key: RecordBytes.KeyOf(item), Item: item))
                // Records of other databases are not extra records.
                .Where(record => !prefix.IsEmpty || RedisDatabase.PrefixLength(record.Key) == 0)
                .Where(record => Glob.Matches(source.Match, record.Key.AsSpan(prefix.Length)));

            // Group the records by the Redis server that would have them. An empty database has no server, and all its keys are absent.
            foreach (var ofServer in records.GroupBy(record => isEmpty ? null : source.OwnerOf(database, record.Key[prefix.Length..])))
            {
                var server = ofServer.Key;
                var expiriesInRedis = server is null
                    ? ofServer.Select(static _ => KeyReader.Absent)
                    : await KeyReader.ExpiriesAsync(server, ofServer.Select(record => record.Key[prefix.Length..]));
                var toDelete = new List<(byte[] Key, RecordDocument Item)>();
                foreach (var (record, _) in ofServer.Zip(expiriesInRedis).Where(static pair => pair.Second == KeyReader.Absent))
                {
                    if (Repairs?.MayDeleteIn(database) == true)
                    {
                        Repairs.Repair(record.Key[prefix.Length..]);
                    }
                    else if (deletesExtra && !isEmpty)
                    {
                        toDelete.Add(record);
                    }
                    else if (!_values.ExpiresSoon(record.Item.ExpiresAtMs ?? 0))
                    {
                        Differences.Add(deletesExtra || Repairs is not null ? NotDeletedReason : ExtraReason, record.Key);
                    }
                }

                await DeleteAsync(toDelete);
            }

            Interlocked.Add(ref _listed, page.Items.Count);
            cursor = page.Cursor;
            pages++;
            await WaitForRepairsAsync();
        }
        while (cursor is not null && pages < maxPages);
    }

    // A record is not deleted if it was written after it was listed.
    private async Task DeleteAsync(List<(byte[] Key, RecordDocument Item)> extra)
    {
        var deletes = extra.ConvertAll(static record => BatchCommand.Delete(record.Key, record.Item.Version));
        var results = extra.Count == 0 ? [] : await retries.BatchAsync(() => client.BatchAsync(deletes, cancel: retries.Stop));
        foreach (var (record, result) in extra.Zip(results))
        {
            var wasRewritten = result is { Outcome: CallOutcome.VersionMismatch, Version: not null };
            if (wasRewritten)
            {
                Differences.Add(ExtraReason, record.Key);
            }
            else
            {
                Deleted++;
            }
        }
    }

    private async Task WalkRedisAsync()
    {
        await foreach (var (master, keys, _) in source.ScanAsync(new ScanPosition()))
        {
            await foreach (var group in reader.ReadAsync(master, keys))
            {
                Repairs?.NoteRead(master.Database, group);
                foreach (var (loss, key) in await Losses.FindAsync(master, group, retries.Stop))
                {
                    Report(NotCopied, loss, master.Database, key.Key);
                }

                // Also compare keys whose values can't be copied, because an earlier copy may have left a value. A repair is harmless even
                // if a key is missing only because it has expired a little earlier in Flotilla.
                var valid = group.FindAll(key => reader.KeyRefusal(master, key.Key) is null);
                var mismatches = await _values.CompareAsync(master, valid, reportsExpired: Repairs is not null);
                foreach (var mismatch in mismatches)
                {
                    Report(mismatch.IsRefusal ? NotCopied : Differences, mismatch.Reason, master.Database, mismatch.Key);
                }

                var refused = group.Count(static key => key.Refusal is not null) + mismatches.Count(static mismatch => mismatch.IsRefusal);
                _refused[master.Database] = RefusedIn(master.Database) + refused;
                Interlocked.Add(ref _compared, group.Count);
                await WaitForRepairsAsync();
            }
        }
    }

    private void Report(Findings findings, string reason, int database, byte[] key)
    {
        if (Repairs is null)
        {
            findings.Add(reason, source.RecordKeyOf(database, key));
        }
        else
        {
            Repairs.Repair(key);
        }
    }

    private Task WaitForRepairsAsync() => Repairs?.WaitForCapacityAsync() ?? Task.CompletedTask;
}
