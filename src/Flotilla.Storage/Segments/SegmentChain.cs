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
    private readonly List<Segment> _retiring = [];
    private readonly BatchWriter _scratch = new();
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

    /// <summary>Half of the current segment is written. Thread-safe.</summary>
    public bool IsHalfWritten => Volatile.Read(ref _isHalfWritten);

    /// <summary>Whether a batch of this size fits into the current segment, with the seal after it.</summary>
    public bool Fits(int bytes) => End.Offset + bytes + SealBytes <= End.Segment.Slot.File.Length;

    /// <summary>
    /// Writes a batch with one write and makes it durable. Returns its offset in the current segment. The batch must fit.
    /// </summary>
    public long Write(BatchWriter batch, BatchKind kind)
    {
        Volatile.Write(ref _isHalfWritten, End.Offset > End.Segment.Slot.File.Length / 2);
        var end = End;
        var bytes = batch.Complete(kind, end.Segment.Header.Generation, (ulong)end.Offset, end.Checksum, out var checksum);
        end.Segment.Slot.File.Write(end.Offset, bytes);
        end.Segment.Slot.File.Sync();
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
            GenerationOf(sequence), sequence, (ulong)file.File.Length,
            (ulong)(predecessor?.Offset ?? 0), predecessor?.Segment.Header.Generation ?? 0, predecessor?.Checksum ?? 0, _owner);

        var first = new byte[SegmentHeader.Bytes + head.Length];
        var seed = header.Write(first);
        head.Complete(BatchKind.Head, header.Generation, SegmentHeader.Bytes, seed, out var checksum)
            .CopyTo(first.AsSpan(SegmentHeader.Bytes));
        file.File.Write(0, first);
        file.File.Sync();

        if (predecessor is not null)
        {
            _scratch.Clear();
            _scratch.AddContinues(header.Sequence, header.Generation);
            _ = Write(_scratch, BatchKind.Seal);
        }

        var segment = new Segment(file, header);
        _segments.Add(segment);
        _end = new LogEnd(segment, first.Length, checksum);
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
        end.Segment.Slot.File.Write(end.Offset, bytes);
        end.Segment.Slot.File.Sync();
        _end = end with { Offset = end.Offset + copy.BatchBytes, Checksum = head.Checksum };
    }

    /// <summary>A file from the pool for a segment with this first batch, and with space for one of this size in bytes.</summary>
    public SegmentFile TakeFile(BatchWriter head, int spaceBytes)
    {
        var needed = SegmentHeader.Bytes + (long)head.Length + spaceBytes + SealBytes;

        // A batch that is larger than a segment gets a file of its own size, rounded up to 4 KiB.
        return _pool.Take(needed <= _segmentBytes ? _segmentBytes : (needed + 4095) / 4096 * 4096);
    }

    /// <summary>
    /// Recycles the segments before <paramref name="oldest"/>, once they have no readers. It must already be durable that they
    /// are not needed. Otherwise the next recovery would report them as missing.
    /// </summary>
    public void Retire(ulong oldest)
    {
        // Take the unneeded segments out of the chain. The current segment always stays.
        var gone = 0;
        while (gone < _segments.Count - 1 && _segments[gone].Sequence < oldest)
        {
            _retiring.Add(_segments[gone]);
            gone++;
        }

        _segments.RemoveRange(0, gone);

        // Give their files back to the pool. A segment that a reader has pinned waits for a later call.
        for (var i = _retiring.Count - 1; i >= 0; i--)
        {
            if (!_retiring[i].IsPinned)
            {
                _pool.Free(_retiring[i].Slot);
                _retiring.RemoveAt(i);
            }
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        foreach (var segment in _segments)
        {
            segment.Slot.File.Dispose();
        }

        foreach (var segment in _retiring)
        {
            segment.Slot.File.Dispose();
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
