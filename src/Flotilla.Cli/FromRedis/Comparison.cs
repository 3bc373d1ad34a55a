using Flotilla.Backup;
using Flotilla.Backup.Rebuild;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Redis;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Compares Flotilla with a Redis in two scans, so that neither side's keys must fit in memory. The scan of Flotilla finds extra records
/// and differing expiry times, which only listings show. The scan of Redis finds missing keys and differing values.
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

    private long Now => retries.Time.UtcMs();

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
        var total = source.Match is [(byte)'*'] ? keys : 0;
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

    /// <summary>Whether a collection in Flotilla has the digest that was computed for the collection in Redis.</summary>
    public static async Task<bool> HasSameElementsAsync(
        CollectionSource inFlotilla, CollectionSource inRedis, UInt128 digestInRedis, CopyRetries retries)
    {
        try
        {
            return (await inFlotilla.DigestAsync()).Digest == digestInRedis;
        }
        catch (CopyException refusal) when (inFlotilla.Type == RecordType.Stream && refusal.Kind == FailureKind.Permanent)
        {
            // No command lists a stream's consumers page by page, so Flotilla may refuse the reply as too large. Compare again, and only
            // count the consumers. If the refusal had another reason, the second attempt throws it again.
            var ours = await (inFlotilla with { CountsConsumers = true }).DigestAsync();
            var theirs = await (inRedis with { CountsConsumers = true }).DigestAsync();
            retries.Say(
                $"{Findings.Show(inFlotilla.Key)} has too many consumers to list, so those without pending entries are only counted");
            return ours.Digest == theirs.Digest;
        }
    }

    private static bool IsSame(ReadOnlyMemory<byte> first, ReadOnlyMemory<byte> second)
    {
        if (first.Span.SequenceEqual(second.Span))
        {
            return true;
        }

        // Equal hashes may differ in their bytes, because Redis returns the fields of a large hash in an order of its own.
        if (HashValue.Read(first) is not { } firstHash || HashValue.Read(second) is not { } secondHash)
        {
            return false;
        }

        return firstHash.Count == secondHash.Count
            && firstHash.Fields.All(field => secondHash.Find(field.Name) is { } value && value.Span.SequenceEqual(field.Value.Span));
    }

    // The names of Flotilla's other forms of a hash begin with "hash-".
    private static RecordType TypeOf(BatchResult record) => KeyReader.TypeOf(record.Type?.Split('-')[0]);

    private async Task WalkFlotillaAsync(int database, bool isEmpty, bool deletesExtra)
    {
        var prefix = source.PrefixOf(database);
        var matching = RedisDatabase.KeyOf(prefix, Glob.PrefixOf(source.Match));
        string? cursor = null;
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
                foreach (var (record, expiryInRedis) in ofServer.Zip(expiriesInRedis))
                {
                    var expiryInFlotilla = record.Item.ExpiresAtMs ?? 0;
                    var isInRedis = expiryInRedis != KeyReader.Absent;
                    if (isInRedis)
                    {
                        if (!IsSameExpiry(expiryInFlotilla, expiryInRedis))
                        {
                            Report(Differences, "other expiry", database, record.Key[prefix.Length..]);
                        }
                    }
                    else if (Repairs?.MayDeleteIn(database) == true)
                    {
                        Repairs.Repair(record.Key[prefix.Length..]);
                    }
                    else if (deletesExtra && !isEmpty)
                    {
                        toDelete.Add(record);
                    }
                    else if (!ExpiresSoon(expiryInFlotilla))
                    {
                        Differences.Add(deletesExtra || Repairs is not null ? NotDeletedReason : ExtraReason, record.Key);
                    }
                }

                await DeleteAsync(toDelete);
            }

            Interlocked.Add(ref _listed, page.Items.Count);
            cursor = page.Cursor;
            await WaitForRepairsAsync();
        }
        while (cursor is not null);
    }

    // A record is not deleted if it was written after it was listed.
    private async Task DeleteAsync(List<(byte[] Key, RecordDocument Item)> extra)
    {
        var results = await SendAsync(extra.ConvertAll(record => BatchCommand.Delete(record.Key, record.Item.Version)));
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
                foreach (var (loss, key) in await KeyReader.LossesAsync(master, group))
                {
                    Report(NotCopied, loss, master.Database, key);
                }

                foreach (var stream in group.Where(static key => key.Type == RecordType.Stream))
                {
                    Repairs?.NoteStream(master.Database, stream.Key);
                }

                // Also compare keys whose values can't be copied, because an earlier copy may have left a value.
                await CompareAsync(master, group.FindAll(key => reader.KeyRefusal(master, key.Key) is null));
                Interlocked.Add(ref _compared, group.Count);
                await WaitForRepairsAsync();
            }
        }
    }

    private async Task CompareAsync(RedisLink master, List<SourceKey> keys)
    {
        // Collections and large hashes are compared afterwards, page by page. All other values are compared at once.
        var paged = new Dictionary<SourceKey, BatchResult>();
        var records = await SendAsync(keys.ConvertAll(key => BatchCommand.Get(RecordKeyOf(master, key.Key))));
        foreach (var (key, record) in keys.Zip(records))
        {
            if (key.IsCollection || (key.Type == RecordType.Hash && record.Type is ShownValue.LargeHash))
            {
                paged[key] = record;
                continue;
            }

            var storedValue = new ShownValue(record.Value, record.Type).ToStored();
            if (DifferenceOf(key, record, IsSame(key.Value, storedValue)) is { } difference)
            {
                Report(Differences, difference, master.Database, key.Key);
            }
        }

        await SharedLink.ForEachAsync(master, paged.Keys, CompareElementsAsync, retries.Stop);

        async ValueTask CompareElementsAsync(SourceKey key, CollectionSource inRedis, CancellationToken stop)
        {
            var record = paged[key];
            var name = RecordKeyOf(master, key.Key);
            var (digest, longestBytes) = await inRedis.DigestAsync();
            var inFlotilla = new ClusterCollections(client.SendRedisAsync, retries.NewBudget("read")).Open(key.Type, name, stop);

            // A digest of 0 means that the key has no elements in Redis any more, so nothing is left to compare.
            var isSame = TypeOf(record) == key.Type ? await HasSameElementsAsync(inFlotilla, inRedis, digest, retries) : digest == 0;
            if (isSame)
            {
                return;
            }

            if (reader.ValueRefusal(longestBytes) is { } refusal)
            {
                Report(NotCopied, refusal, master.Database, key.Key);
                key = key with { Refusal = refusal };
            }

            if (DifferenceOf(key, record, isSame: false) is { } difference)
            {
                Report(Differences, difference, master.Database, key.Key);
            }
        }
    }

    /// <summary>Says how Flotilla's record differs from the key in Redis. Null if there is nothing to report.</summary>
    private string? DifferenceOf(SourceKey key, BatchResult record, bool isSame)
    {
        if (record.Outcome == CallOutcome.NotFound)
        {
            // A repair is harmless even if the key is missing only because it has expired a little earlier in Flotilla.
            var mayHaveExpired = Repairs is null && ExpiresSoon(key.ExpiresAtMs);
            return key.Refusal is null && !mayHaveExpired ? "missing in Flotilla" : null;
        }

        if (key.Refusal is not null)
        {
            return "stale in Flotilla, and can't be copied";
        }

        if (key.Type != TypeOf(record))
        {
            return "other type";
        }

        return isSame ? null : "other value";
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

    private byte[] RecordKeyOf(RedisLink master, byte[] key) => source.RecordKeyOf(master.Database, key);

    private bool ExpiresSoon(long expiresAtMs) => expiresAtMs != 0 && expiresAtMs <= Now + toleranceMs;

    // 0 means that the key never expires.
    private bool IsSameExpiry(long first, long second) => (first == 0) == (second == 0) && Math.Abs(first - second) <= toleranceMs;

    private async Task<IReadOnlyList<BatchResult>> SendAsync(List<BatchCommand> commands) =>
        commands.Count == 0 ? [] : await retries.BatchAsync(() => client.BatchAsync(commands, cancel: retries.Stop));
}
