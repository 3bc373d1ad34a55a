using Flotilla.Primitives;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>
/// The end of the log: the segment, the offset up to which it is durable, and the checksum that the next batch continues.
/// </summary>
internal readonly record struct LogEnd(Segment Segment, long Offset, uint Checksum);

/// <summary>
/// Appends batches to the write-ahead log, which is a chain of segment files. Starts new segments, and recycles old ones.
/// <para>A segment begins with the <i>small states</i> of all groups (term, vote and the like), so that older segments can be dropped.
/// It ends with a <i>seal</i>, a batch that names the next segment. Its <i>generation</i> is a random number that each batch repeats,
/// to tell the batch from old data in a reused file.</para>
/// <para>Only for the appending thread. After an exception the log must not be written again, because it is unknown which bytes reached
/// the disk (fsyncgate). Only a recovery can find out.</para>
/// </summary>
internal sealed class SegmentChain : IDisposable
{
    // The space at the end of each segment for its seal: a batch with one record of 32 bytes.
    internal const int SealBytes = BatchHeader.Bytes + 32;

    private readonly SegmentPool _pool;
    private readonly long _segmentBytes;
    private readonly ulong _generationSeed;
    private readonly ulong _owner;
    private readonly List<Segment> _segments;
    private readonly List<Segment> _awaitingRecycling = [];
    private readonly BatchWriter _sealBatch = new();
    private LogEnd? _end;
    private bool _isHalfWritten;

    internal SegmentChain(SegmentPool pool, long segmentBytes, ulong generationSeed, ulong owner, List<Segment> segments, LogEnd? end)
    {
        _pool = pool;
        _segmentBytes = segmentBytes;
        _generationSeed = generationSeed;
        _owner = owner;
        _segments = segments;
        _end = end;
    }

    /// <summary>The segments, oldest first.</summary>
    public IReadOnlyList<Segment> Segments => _segments;

    /// <summary>The end of the log.</summary>
    public LogEnd End => _end ?? throw new InvalidOperationException("The log has no segment yet.");

    /// <summary>The sequence number of the next segment.</summary>
    public ulong NextSequence => _end is { } end ? end.Segment.Sequence + 1 : 1;

    /// <summary>The bytes from the start of the oldest segment to the end of the log.</summary>
    public long LengthBytes
    {
        get
        {
            var end = End;
            var bytes = end.Offset;
            foreach (var segment in _segments)
            {
                if (segment != end.Segment)
                {
                    bytes += segment.File.Handle.Length;
                }
            }

            return bytes;
        }
    }

    /// <summary>Half of the current segment is written. Thread-safe.</summary>
    public bool IsHalfWritten => Volatile.Read(ref _isHalfWritten);

    /// <summary>Whether a batch of this size fits into the current segment, with the seal after it.</summary>
    public bool Fits(int bytes) => End.Offset + bytes + SealBytes <= End.Segment.File.Handle.Length;

    /// <summary>
    /// Writes a batch with one write and makes it durable. Returns its offset in the current segment. The batch must fit.
    /// </summary>
    public long Write(BatchWriter batch, BatchKind kind)
    {
        Volatile.Write(ref _isHalfWritten, End.Offset > End.Segment.File.Handle.Length / 2);
        var end = End;
        var bytes = batch.Complete(kind, end.Segment.Header.Generation, (ulong)end.Offset, end.Checksum, out var checksum);
        end.Segment.File.Handle.Write(end.Offset, bytes);
        end.Segment.File.Handle.Sync();
        _end = end with { Offset = end.Offset + bytes.Length, Checksum = checksum };
        return end.Offset;
    }

    /// <summary>
    /// Starts a new segment with space for a batch of <paramref name="spaceBytes"/>. First its header and first batch are written
    /// together and synced, and then the seal of the old segment. A crash in between leaves a new segment without entries, or
    /// none.
    /// </summary>
    /// <param name="head">The records of the first batch: the small states of all groups.</param>
    /// <param name="spaceBytes">The size of the next batch in bytes.</param>
    /// <param name="prepared">The file for the segment; null takes one from the pool.</param>
    public void Begin(BatchWriter head, int spaceBytes, SegmentFile? prepared = null)
    {
        var predecessor = _end;
        var file = prepared ?? TakeFile(head, spaceBytes);
        var sequence = NextSequence;
        var header = new SegmentHeader(
            GenerationOf(sequence),
            sequence,
            SegmentBytes: (ulong)file.Handle.Length,
            PredecessorEnd: (ulong)(predecessor?.Offset ?? 0),
            PredecessorGeneration: predecessor?.Segment.Header.Generation ?? 0,
            PredecessorChecksum: predecessor?.Checksum ?? 0,
            _owner);

        var headerAndBatch = new byte[SegmentHeader.Bytes + head.Length];
        var headerChecksum = header.Write(headerAndBatch);
        var firstBatch = head.Complete(BatchKind.Head, header.Generation, SegmentHeader.Bytes, headerChecksum, out var checksum);
        firstBatch.CopyTo(headerAndBatch.AsSpan(SegmentHeader.Bytes));
        file.Handle.Write(0, headerAndBatch);
        file.Handle.Sync();

        if (predecessor is not null)
        {
            _sealBatch.Clear();
            _sealBatch.AddContinues(header.Sequence, header.Generation);
            _ = Write(_sealBatch, BatchKind.Seal);
        }

        var segment = new Segment(file, header);
        _segments.Add(segment);
        _end = new LogEnd(segment, headerAndBatch.Length, checksum);
        Volatile.Write(ref _isHalfWritten, false);
    }

    /// <summary>
    /// Completes a batch whose records were written to the file in advance, before the file became the current segment. Writes and syncs
    /// the batch's header, which makes those records part of the log.
    /// </summary>
    public void Write(CopiedEntries copy)
    {
        var end = End;
        var head = copy.Head(end.Segment.Header.Generation, end.Checksum);
        var bytes = new byte[BatchHeader.Bytes];
        head.Write(bytes);
        end.Segment.File.Handle.Write(end.Offset, bytes);
        end.Segment.File.Handle.Sync();
        _end = end with { Offset = end.Offset + copy.BatchBytes, Checksum = head.Checksum };
    }

    /// <summary>Takes a file from the pool that has space for a segment's first batch, and for a second batch of the given size.</summary>
    public SegmentFile TakeFile(BatchWriter head, int spaceBytes)
    {
        var needed = SegmentHeader.Bytes + (long)head.Length + spaceBytes + SealBytes;

        if (needed <= _segmentBytes)
        {
            return _pool.Take(_segmentBytes);
        }

        // A batch that is larger than a segment gets a file of its own size, rounded up to whole pages.
        const int pageBytes = 4096;
        var pages = (needed + pageBytes - 1) / pageBytes;
        return _pool.Take(pages * pageBytes);
    }

    /// <summary>
    /// Recycles the segments before <paramref name="oldest"/>, once they have no readers. It must already be durable that they
    /// are not needed. Otherwise the next recovery would report them as missing.
    /// </summary>
    public void Retire(ulong oldest)
    {
        // Take the unneeded segments out of the chain. The current segment always stays.
        var unneededCount = 0;
        while (unneededCount < _segments.Count - 1 && _segments[unneededCount].Sequence < oldest)
        {
            _awaitingRecycling.Add(_segments[unneededCount]);
            unneededCount++;
        }

        _segments.RemoveRange(0, unneededCount);

        // Give their files back to the pool. A segment that a reader has pinned waits for a later call.
        for (var i = _awaitingRecycling.Count - 1; i >= 0; i--)
        {
            if (!_awaitingRecycling[i].IsPinned)
            {
                _pool.Free(_awaitingRecycling[i].File);
                _awaitingRecycling.RemoveAt(i);
            }
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        foreach (var segment in _segments)
        {
            segment.File.Handle.Dispose();
        }

        foreach (var segment in _awaitingRecycling)
        {
            segment.File.Handle.Dispose();
        }
    }

    // Derives a segment's generation from the seed, so that simulations can be repeated. Clients must not know the generation:
    // they choose the payloads, and could write a value that recovery would take for a batch.
    private ulong GenerationOf(ulong sequence)
    {
        var random = new SplitMix64(_generationSeed ^ (sequence * 0x9E3779B97F4A7C15UL));
        ulong generation;
        do
        {
            generation = random.Next();
        }
        while (generation == 0);

        return generation;
    }
}
