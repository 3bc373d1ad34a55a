using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Scripting;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// Reads one page of a key-ordered scan, or a list of given keys, from a shard's records. Some records may be on disk only. The read then
/// requests them and returns null, and the caller repeats it once they have arrived.
/// </summary>
internal static class ScanPages
{
    /// <summary>The most records on one page.</summary>
    public const int MaxLimit = 10_000;

    /// <summary>
    /// The most bytes on a page, whatever the request says, because the pages of all concurrent scans must fit in memory.
    /// </summary>
    public const int MaxPageBytes = 4 << 20;

    private const int RecordOverheadBytes = 96;

    /// <summary>The limit on the records that a page skips, because they stay in memory while the page waits for the disk.</summary>
    private const int MaxSkippedBytes = 1 << 20;

    /// <summary>The minimum number of keys per disk read, even for a short page, since some keys may have to be skipped.</summary>
    private const int MinKeysPerRead = 64;

    /// <summary>More than the number of concurrent pages. The oldest ranges, which are dropped, belong to abandoned scans.</summary>
    private const int MaxEmptyRanges = 256;

    /// <summary>Copies the requested records, without those that have expired or belong to other slots.</summary>
    /// <returns>Null if records must be read from the disk. A page reflects a single moment, so the read then starts over.</returns>
    /// <remarks>
    /// A page ends early if it has skipped too much. A page that has no record yet cannot end, so it remembers the skipped range as empty
    /// instead, in <paramref name="empty"/>. The caller passes that range to the next try.
    /// </remarks>
    public static ScanPage? Read(
        ChecksummedStore records, SlotSet slots, long logTimeMs, HeldSlots? holds, in ScanRequest request, ref EmptyRange? empty)
    {
        if (request.Limit is < 1 or > MaxLimit)
        {
            return new ScanPage(ResultCode.BadRequest, [], false);
        }

        var collector = new Collector(slots, logTimeMs, holds, request);
        if (request.Keys is { } keys)
        {
            return ReadListedKeys(records, keys, ref collector);
        }

        // An earlier try may have found the start of the range empty. That is still true if the store has tracked the range since.
        var wasTracked = empty is not null && records.EmptyRanges.Remove(empty);
        var from = wasTracked && empty!.Slots.Equals(slots) ? empty.End : request.From;

        // A scan without values reads its keys through a cursor, which bypasses the cache.
        RecordCursor? cursor = null;
        if (request.OmitsValues && records.Cache is { IsWhole: false })
        {
            var keysPerRead = Math.Max(MinKeysPerRead, request.Limit + 1);
            cursor = empty?.Cursor ?? records.OpenKeys(Prefixes.Behind(request.Prefix.Span), most: keysPerRead);
        }

        var firstOnDisk = cursor is null
            ? records.VisitVisible(request.Prefix.Span, from.Span, ref collector)
            : VisitKeys(cursor, request.Prefix, from, ref collector);
        if (collector.MeetsHold)
        {
            // The scan has met an expired record that a running script may still renew. The caller must wait for the script.
            return new ScanPage(ResultCode.Ok, [], More: false) { MeetsHold = true };
        }

        if (firstOnDisk is null)
        {
            empty = null;
            return new ScanPage(ResultCode.Ok, collector.Records, collector.More);
        }

        // The next records are on the disk. Usually the read starts over once they have arrived. That is pointless if the records that it
        // has passed will not stay in memory: because it bypasses the cache, or has skipped too many records.
        var cannotStartOver = cursor is not null || collector.SkippedBytes > MaxSkippedBytes;
        if (cannotStartOver && collector.Records.Count > 0)
        {
            empty = null;
            return new ScanPage(ResultCode.Ok, collector.Records, More: true); // The page ends early.
        }

        if (cannotStartOver)
        {
            from = firstOnDisk; // Nothing was found up to here, so the next try can begin at this key.
        }

        var hasEmptyStart = !from.Equals(request.From);
        empty = hasEmptyStart ? new EmptyRange(request, slots) { End = from, Cursor = cursor } : null;
        if (empty is not null)
        {
            Track(records.EmptyRanges, empty);
        }

        return null;
    }

    // The store reports its writes to the tracked ranges. Beyond the limit, the oldest ranges are dropped.
    private static void Track(List<EmptyRange> tracked, EmptyRange range)
    {
        tracked.Add(range);
        tracked.RemoveRange(0, Math.Max(0, tracked.Count - MaxEmptyRanges));
    }

    private static ScanPage? ReadListedKeys(ChecksummedStore records, IReadOnlyList<ReadOnlyMemory<byte>> keys, ref Collector collector)
    {
        for (var i = 0; i < keys.Count; i++)
        {
            var key = keys[i];
            if (!records.Fetch(key.Span))
            {
                // The next try needs all records up to this one in memory together.
                _ = records.Fetch(keys.Take(i + 1));

                // Prefetches only some of the later keys, since the page may fill up before the rest is needed.
                records.Prefetch(keys.Skip(i).Take(ChecksummedStore.FetchedTogether));
                return null;
            }

            if (records.TryGet(key.Span, out var record) && collector.TryReserve(key.Span, record.Value.Length, record.ExpiresAtMs))
            {
                collector.Records.Add(record with { Key = key, Value = record.KeepValue() });
            }
            else if (collector.More)
            {
                break;
            }
        }

        return new ScanPage(ResultCode.Ok, collector.Records, collector.More) { MeetsHold = collector.MeetsHold };
    }

    // Like VisitVisible, but bypasses the cache. It jumps over the hidden range, which holds internal records. Returns the first key that
    // must be read from the disk; null if there is none.
    private static byte[]? VisitKeys(RecordCursor cursor, ReadOnlyMemory<byte> prefix, ReadOnlyMemory<byte> from, ref Collector collector)
    {
        var first = (from.Span.SequenceCompareTo(prefix.Span) < 0 ? prefix : from).ToArray();
        var keys = new KeyVisitor(prefix, collector);
        var firstOnDisk = HiddenRange.Contains(first) ? first : cursor.VisitKnown(first, ref keys);
        if (keys.HasMetHidden || HiddenRange.Contains(firstOnDisk))
        {
            var continuesAfterHidden = HiddenRange.Behind.StartsWith(prefix.Span);
            firstOnDisk = continuesAfterHidden ? cursor.VisitKnown(HiddenRange.Behind.ToArray(), ref keys) : null;
        }

        collector = keys.Inner;
        return firstOnDisk is null || firstOnDisk.AsSpan().StartsWith(prefix.Span) ? firstOnDisk : null;
    }

    // Passes keys with the first bytes of their values to the collector. It stops at the end of the prefix, and at the first hidden key.
    private struct KeyVisitor(ReadOnlyMemory<byte> prefix, Collector inner) : IRecordVisitor
    {
        public Collector Inner = inner;

        public bool HasMetHidden { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            HasMetHidden = HiddenRange.Contains(key);
            return !HasMetHidden && key.StartsWith(prefix.Span) && Inner.Visit(key, RecordSelection.HeadOf(value), version, expiresAtMs);
        }
    }

    // Copies records into the page until the page is full.
    private struct Collector(SlotSet slots, long logTimeMs, HeldSlots? holds, ScanRequest request) : IRecordVisitor
    {
        private readonly int _maxBytes = Math.Min(request.MaxBytes, MaxPageBytes);
        private long _bytes;

        public List<Record> Records { get; } = new(request.Keys?.Count ?? 0);

        public bool More { get; private set; }

        public long SkippedBytes { get; private set; }

        public bool MeetsHold { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            value = request.OmitsValues ? value[..Math.Min(value.Length, RecordSelection.TypeBytes)] : value;
            if (TryReserve(key, value.Length, expiresAtMs))
            {
                // One array for key and value halves the allocations.
                var copy = new byte[key.Length + value.Length];
                key.CopyTo(copy);
                value.CopyTo(copy.AsSpan(key.Length));
                Records.Add(new Record(copy.AsMemory(0, key.Length), copy.AsMemory(key.Length), version, expiresAtMs));
            }

            return !More;
        }

        /// <summary>
        /// Counts a record against the page's limits. False if the record must be skipped, or if the page is full, which sets
        /// <see cref="More"/>.
        /// </summary>
        public bool TryReserve(ReadOnlySpan<byte> key, int valueBytes, long expiresAtMs)
        {
            if (LogTime.IsExpired(expiresAtMs, logTimeMs) || !slots.Contains(Slot.Of(key)) || HiddenRange.Contains(key))
            {
                MeetsHold |= holds?.Keeps(key, expiresAtMs) == true;
                SkippedBytes += key.Length + valueBytes + RecordOverheadBytes;
                return false;
            }

            _bytes += key.Length + valueBytes + RecordOverheadBytes;
            More = Records.Count == request.Limit || (Records.Count > 0 && _bytes > _maxBytes);
            return !More;
        }
    }
}

/// <summary>A key range in which a scan has found no record of its slots, so the scan can resume at the end of the range.</summary>
internal sealed class EmptyRange(ScanRequest scan, SlotSet slots)
{
    private readonly byte[] _from = scan.From.ToArray();
    private readonly byte[] _prefix = scan.Prefix.ToArray();

    public SlotSet Slots => slots;

    public required ReadOnlyMemory<byte> End { get; set; }

    /// <summary>The cursor with which a scan without values continues; null for other scans.</summary>
    public RecordCursor? Cursor { get; init; }

    /// <summary>Shortens the range if a record is written within it, so the range stays empty and the page reflects one moment.</summary>
    public void Note(ReadOnlySpan<byte> key)
    {
        var isInRange = key.SequenceCompareTo(End.Span) < 0 && key.SequenceCompareTo(_from) >= 0;
        if (isInRange && key.StartsWith(_prefix) && slots.Contains(Slot.Of(key)))
        {
            End = key.ToArray();
        }
    }
}
