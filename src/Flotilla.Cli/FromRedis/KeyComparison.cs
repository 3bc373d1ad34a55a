using System.Collections.Concurrent;
using System.Text.Json;
using Flotilla.Backup;
using Flotilla.Backup.Rebuild;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Redis;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.FromRedis;

/// <summary>One way in which Flotilla differs from a key of Redis.</summary>
/// <param name="Key">The key in Redis.</param>
/// <param name="Reason">The words for the report.</param>
/// <param name="IsRefusal">Whether the reason says why the key can't be copied.</param>
internal sealed record Mismatch(byte[] Key, string Reason, bool IsRefusal = false);

/// <summary>Compares keys that were read from Redis with their records in Flotilla: the type, the value and the expiry time.</summary>
/// <param name="source">The Redis.</param>
/// <param name="reader">Knows Flotilla's limits.</param>
/// <param name="client">Flotilla.</param>
/// <param name="retries">Retries calls.</param>
/// <param name="toleranceMs">By how much the expiry times may differ.</param>
internal sealed class KeyComparison(RedisSource source, KeyReader reader, FlotillaClient client, CopyRetries retries, long toleranceMs)
{
    /// <summary>The reason for a record whose content differs.</summary>
    public const string OtherValue = "other value";

    private const int SmallCollectionBytes = 16 << 10;

    /// <summary>The digest of a collection on either side, and the length of its longest string.</summary>
    public static Task<(UInt128 Digest, int LongestBytes)> DigestOfAsync(CollectionSource collection) =>
        NewerStreams.ForComparison(collection).DigestAsync();

    /// <summary>Whether a collection in Flotilla has the digest that was computed for the collection in Redis.</summary>
    public static async Task<bool> HasSameElementsAsync(
        CollectionSource inFlotilla, CollectionSource inRedis, UInt128 digestInRedis, CopyRetries retries)
    {
        try
        {
            return (await DigestOfAsync(inFlotilla)).Digest == digestInRedis;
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

    /// <summary>Whether a key with this expiry time may have expired on one side already.</summary>
    public bool ExpiresSoon(long expiresAtMs) => expiresAtMs != 0 && expiresAtMs <= retries.Time.UtcMs() + toleranceMs;

    /// <summary>Compares keys down to each element.</summary>
    /// <param name="master">The server that has the keys. Nobody else may use the link meanwhile.</param>
    /// <param name="keys">The keys.</param>
    /// <param name="reportsExpired">Whether a missing record counts even if it <see cref="ExpiresSoon"/>.</param>
    public async Task<List<Mismatch>> CompareAsync(RedisLink master, List<SourceKey> keys, bool reportsExpired)
    {
        var mismatches = new List<Mismatch>();
        var paged = await CompareRecordsAsync(master, keys, reportsExpired, mismatches);
        return [.. mismatches, .. await CompareElementsAsync(master, paged, reportsExpired)];
    }

    /// <summary>Compares keys, but reads the elements only of small collections. Of the others it compares the lengths.</summary>
    public async Task<List<Mismatch>> CompareQuicklyAsync(RedisLink master, List<SourceKey> keys)
    {
        var mismatches = new List<Mismatch>();
        var paged = await CompareRecordsAsync(master, keys, reportsExpired: false, mismatches);
        var lengths = await KeyReader.LengthsAsync(master, paged.Keys);
        var small = new Dictionary<SourceKey, BatchResult>();

        // A collection that expires between two reads would seem to have lost its elements.
        foreach (var (key, record) in paged.Where(pair => !ExpiresSoon(pair.Key.ExpiresAtMs)))
        {
            // Fields may expire at any time, which changes the length of their hash, and may remove the hash.
            if (key.FieldTtls != FieldTtls.None && record.Outcome == CallOutcome.NotFound)
            {
                small[key] = record;
                continue;
            }

            if (DifferenceOf(key, record, isSame: true, reportsExpired: false) is { } difference)
            {
                mismatches.Add(new Mismatch(key.Key, difference));
                continue;
            }

            var (length, _) = SizeOf(record);
            var mayLoseFields = key.FieldTtls == FieldTtls.Found || HasExpiringFields(record);
            if (!mayLoseFields && lengths.GetValueOrDefault(key, length) != length)
            {
                mismatches.Add(new Mismatch(key.Key, OtherValue));
            }
            else if (IsSmall(record))
            {
                small[key] = record;
            }
        }

        return [.. mismatches, .. await CompareElementsAsync(master, small, reportsExpired: false)];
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

    private static bool IsSmall(BatchResult record) => SizeOf(record).Bytes <= SmallCollectionBytes;

    private static bool HasExpiringFields(BatchResult record) =>
        record.Type is ShownValue.LargeHash && record.Value.Span.IndexOf("\"expiringFields\""u8) >= 0;

    // The value of a collection's record is a summary. A hash that is large for Redis may still be a single value in Flotilla.
    private static (long Length, long Bytes) SizeOf(BatchResult record)
    {
        if (HashValue.Read(new ShownValue(record.Value, record.Type).ToStored()) is { } hash)
        {
            return (hash.Count, record.Value.Length);
        }

        using var summary = JsonDocument.Parse(record.Value);
        return (summary.RootElement.GetProperty("length").GetInt64(), summary.RootElement.GetProperty("bytes").GetInt64());
    }

    // Compares all expiry times, and the values that were read whole. Returns the other keys, whose elements must be read page by page.
    private async Task<Dictionary<SourceKey, BatchResult>> CompareRecordsAsync(
        RedisLink master, List<SourceKey> keys, bool reportsExpired, List<Mismatch> mismatches)
    {
        var paged = new Dictionary<SourceKey, BatchResult>();
        var reads = keys.ConvertAll(key => BatchCommand.Get(source.RecordKeyOf(master.Database, key.Key)));
        var records = keys.Count == 0 ? [] : await retries.BatchAsync(() => client.BatchAsync(reads, cancel: retries.Stop));
        foreach (var (key, record) in keys.Zip(records))
        {
            if (record.Outcome == CallOutcome.Ok && key.Refusal is null && !IsSameExpiry(key.ExpiresAtMs, record.ExpiresAt))
            {
                mismatches.Add(new Mismatch(key.Key, "other expiry"));
            }

            if (key.IsCollection || (key is { Type: RecordType.Hash, Refusal: null } && record.Type is ShownValue.LargeHash))
            {
                paged[key] = record;
                continue;
            }

            var storedValue = new ShownValue(record.Value, record.Type).ToStored();
            if (DifferenceOf(key, record, IsSame(key.Value, storedValue), reportsExpired) is { } difference)
            {
                mismatches.Add(new Mismatch(key.Key, difference));
            }
        }

        return paged;
    }

    private async Task<List<Mismatch>> CompareElementsAsync(RedisLink master, Dictionary<SourceKey, BatchResult> paged, bool reportsExpired)
    {
        var mismatches = new ConcurrentQueue<Mismatch>();
        await SharedLink.ForEachAsync(master, paged.Keys, CompareOneAsync, retries.Stop);
        return [.. mismatches];

        async ValueTask CompareOneAsync(SourceKey key, CollectionSource inRedis, CancellationToken stop)
        {
            var record = paged[key];
            var name = source.RecordKeyOf(master.Database, key.Key);
            var (digest, longestBytes) = await DigestOfAsync(inRedis);
            var opened = new ClusterCollections(client.SendRedisAsync, retries.NewBudget("read")).Open(key.Type, name, stop);
            var inFlotilla = opened with { FieldClock = HasExpiringFields(record) ? retries.Time : null };

            // A digest of 0 means that the key has no elements in Redis any more, so nothing is left to compare.
            var isSame = TypeOf(record) == key.Type ? await HasSameElementsAsync(inFlotilla, inRedis, digest, retries) : digest == 0;
            var fields = new FieldComparison(ExpiresSoon, toleranceMs);
            var fieldDifference = key.Type == RecordType.Hash ? await fields.DifferenceAsync(inRedis, inFlotilla) : null;
            if (isSame && fieldDifference is null)
            {
                return;
            }

            if (reader.ValueRefusal(longestBytes) is { } refusal)
            {
                mismatches.Enqueue(new Mismatch(key.Key, refusal, IsRefusal: true));
                key = key with { Refusal = refusal };
            }

            if (DifferenceOf(key, record, isSame: false, reportsExpired) is { } difference)
            {
                mismatches.Enqueue(new Mismatch(key.Key, difference == OtherValue ? fieldDifference ?? difference : difference));
            }
        }
    }

    /// <summary>Says how Flotilla's record differs from the key in Redis. Null if there is nothing to report.</summary>
    private string? DifferenceOf(SourceKey key, BatchResult record, bool isSame, bool reportsExpired)
    {
        if (record.Outcome == CallOutcome.NotFound)
        {
            var isExcused = key.Refusal is not null || (!reportsExpired && ExpiresSoon(key.ExpiresAtMs));
            return isExcused ? null : "missing in Flotilla";
        }

        if (key.Refusal is not null)
        {
            return "stale in Flotilla, and can't be copied";
        }

        if (key.Type != TypeOf(record))
        {
            return "other type";
        }

        return isSame ? null : OtherValue;
    }

    // The client reports an expiry after the year 9999 as the end of that year.
    private bool IsSameExpiry(long inRedisMs, DateTimeOffset? inFlotilla)
    {
        if (FlotillaRecord.ExpiryOf(inRedisMs) is not { } inRedis)
        {
            return inFlotilla is null;
        }

        return (inRedis - inFlotilla)?.Duration().TotalMilliseconds <= toleranceMs;
    }
}
