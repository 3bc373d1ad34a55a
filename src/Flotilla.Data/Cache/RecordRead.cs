using System.Runtime.CompilerServices;

namespace Flotilla.Data.Cache;

/// <summary>
/// A record or a range that a cache wants from its disk. Call <see cref="Execute"/> until it succeeds, on a thread that may block. Then
/// pass the read to <see cref="RecordCache.Fill"/>. Reads may end in any order.
/// </summary>
public sealed class RecordRead
{
    /// <summary>A longer list would be a large object, which only a full collection frees.</summary>
    private const int MaxRecords = 1024;

    /// <summary>A read that skips records scans at most this multiple of the bytes that it may return.</summary>
    private const int ScannedPerReturned = 4;

    /// <summary>The most known ranges that one read merges, because merging blocks the event loop.</summary>
    private const int MaxJoinedRanges = 4096;

    private readonly long _maxBytes; // 0 for one key
    private (KeyRange Range, List<Record> Records)? _answer;

    internal RecordRead(RecordCache cache, StrongBox<ChangeLog?> unwritten, KeyRange range, long maxBytes)
    {
        Cache = cache;
        Unwritten = unwritten;
        Range = range;
        _maxBytes = maxBytes;
    }

    /// <summary>The cache that requested this read.</summary>
    public RecordCache Cache { get; }

    /// <summary>
    /// The first change log that must be replayed over the result, because the disk may have lacked it when this read began. The box is
    /// empty if the read took so long that the log was freed. The result is then ignored.
    /// </summary>
    internal StrongBox<ChangeLog?> Unwritten { get; }

    internal KeyRange Range { get; }

    /// <summary>
    /// For a read of a <see cref="RecordCursor"/>: the batch (window) that gets the result instead of the cache. Otherwise null.
    /// </summary>
    internal RecordWindow? Window { get; init; }

    /// <summary>Whether the record is only needed for a write that bypasses the cache (<see cref="WriteAround"/>).</summary>
    internal bool WritesAround { get; set; }

    /// <summary>The records of the answer's range that the window does not want.</summary>
    internal ScanTotals Skipped { get; private set; }

    internal bool IsOfOneKey => _maxBytes == 0;

    /// <summary>The result: the first part of the requested range, and all records that the disk has in that part.</summary>
    internal (KeyRange Range, List<Record> Records) Answer =>
        _answer ?? throw new InvalidOperationException("A read that has not succeeded says nothing about its records.");

    /// <summary>Reads the disk. If that throws, nothing has changed.</summary>
    /// <param name="disk">The cache's records on disk, as of any moment since this read was requested.</param>
    /// <returns>About the size of the answer.</returns>
    public long Execute(IStoredRecords disk)
    {
        ArgumentNullException.ThrowIfNull(disk);
        if (IsOfOneKey)
        {
            var exists = disk.TryGet(Range.From, out var record);
            _answer = (Range, exists ? [record] : []);
            return record.Value.Length;
        }

        var copier = new Copier(_maxBytes, Window?.Selection);
        disk.Visit(Range.From, Range.To, ref copier);
        _answer = (Range with { To = copier.End ?? Range.To }, copier.Records);
        Skipped = copier.Skipped;
        return copier.Bytes;
    }

    /// <summary>Puts the <see cref="Answer"/> and the later changes into a cache's tree, and marks its range as known.</summary>
    internal void AddToCache((KeyRange Range, List<Record> Records) answer, BTree tree, RangeSet known)
    {
        var (range, records) = answer;
        foreach (var record in records)
        {
            tree.Put(record);
        }

        for (var changes = Unwritten.Value; changes is not null; changes = changes.Next)
        {
            changes.Replay(range, tree);
        }

        if (!IsOfOneKey)
        {
            known.Add(known.Clip(range, MaxJoinedRanges));
        }
        else if (!tree.MarkUsed(range.From))
        {
            known.Add(range); // The key has no record to mark, so remember that it is missing.
        }
    }

    /// <summary>Frees the answer, once the cache has it.</summary>
    internal void Forget() => _answer = null;

    /// <summary>Copies the visited records into the answer, until it is full or the read has scanned too much.</summary>
    private struct Copier(long maxBytes, RecordSelection? selection) : IRecordVisitor
    {
        private readonly int _maxRecords = Math.Min(MaxRecords, selection?.MaxRecords ?? MaxRecords);
        private long _scannedBytes;

        public long Bytes { get; private set; }

        public List<Record> Records { get; } = [];

        public ScanTotals Skipped { get; private set; }

        /// <summary>The key before which the read stopped; null while the result has capacity left.</summary>
        public byte[]? End { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            if (selection?.Has(key) == false)
            {
                Skipped = Skipped.Plus(1, key.Length + value.Length);
            }
            else
            {
                var copy = selection is { HasValues: false } ? selection.Summarize(value) : value.ToArray();
                Records.Add(new Record(key.ToArray(), copy, version, expiresAtMs));
                Bytes += key.Length + copy.Length + RecordMemory.BytesBesideRecord;
            }

            _scannedBytes += key.Length + value.Length + RecordMemory.BytesBesideRecord;
            var isFull = Bytes >= maxBytes || Records.Count == _maxRecords;
            var hasScannedEnough = _scannedBytes >= ScannedPerReturned * maxBytes;
            if (isFull || hasScannedEnough)
            {
                End = [.. key, 0]; // The next possible key.
            }

            return End is null;
        }
    }
}
