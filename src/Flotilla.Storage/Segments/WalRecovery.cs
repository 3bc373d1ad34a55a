using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Segments;

/// <summary>
/// Recovers the write-ahead log on startup: finds the segment files, replays them in order, and decides where the log ends. A torn
/// write at the end is discarded, and corruption anywhere else stops the node.
/// <para>A <i>batch</i> is what one write and one sync add. A <i>seal</i> is the last batch of a segment, and names the next segment. A
/// segment's <i>generation</i> is a random number that all its batches repeat. A <i>witness</i> is a later batch that proves that an
/// invalid batch had been synced.</para>
/// </summary>
/// <remarks>
/// Why no durable data is lost, and no other data appears:
/// <list type="number">
/// <item><b>One batch at a time.</b> A batch is written only after the previous one is synced. So all bytes before a batch were
/// durable when it was written, and its header says so. The same order holds for a new segment's header and first batch, and for
/// the seal of the old segment.</item>
/// <item><b>Old segments must be complete.</b> The header of the next segment names the end and the last checksum of the previous
/// one. A segment that ends earlier is damaged.</item>
/// <item><b>The newest segment ends at the first invalid batch.</b> Recovery searches all later bytes for batch headers of the same
/// generation. If one names a higher durable offset, the invalid batch was durable, so the log is damaged. Otherwise it is an
/// incomplete write.</item>
/// <item><b>Old bytes are never mistaken for new ones.</b> A batch is valid only with the segment's generation and with a
/// checksum that continues the previous batch. The generation is random, so no client can write a value that looks like a
/// batch.</item>
/// <item><b>An incomplete end is never read again.</b> If there are bytes other than zeros after the end, the log continues in a
/// new segment, whose header says where the old one ends.</item>
/// <item><b>A batch that was written but not synced may appear.</b> This is allowed, because no replica was told that it is
/// durable, or that it is not.</item>
/// <item><b>Sectors are atomic.</b> After a crash, each aligned sector of 512 bytes is old or new. Headers depend on this, and so
/// does the sector in which one batch ends and the next one starts: its old bytes are written again unchanged.</item>
/// </list>
/// One case goes undetected: damage to the last synced batch, and to all headers after it, looks like an incomplete write. So a graceful
/// shutdown appends one more batch, as a witness for the last one.
/// </remarks>
internal sealed class WalRecovery : IDisposable
{
    private const long Unbounded = long.MaxValue;

    private readonly IDisk _disk;
    private readonly WalOptions _options;
    private readonly List<SegmentFile> _free = []; // Files that hold no needed segment.
    private readonly List<SegmentFile> _blank = []; // The free files whose header is, or must become, zeros.
    private readonly List<SegmentFile> _opened = [];
    private readonly List<(Segment Segment, uint Seed)> _found = []; // Seed is the header's checksum, which the first batch continues.
    private readonly LogReplay _replay = new();
    private Segment? _unfinished; // The newest segment, if a crash left it without its first batch.
    private long _lastBatchOffset; // The offset of the last valid batch in its segment.
    private int _lastNumber; // The highest number in a file's name.
    private bool _succeeded;

    private WalRecovery(IDisk disk, WalOptions options)
    {
        _disk = disk;
        _options = options;
    }

    /// <summary>The result of a recovery.</summary>
    /// <param name="Groups">The groups.</param>
    /// <param name="Segments">The segments that are needed, oldest first; none if the log is new.</param>
    /// <param name="Free">The other files.</param>
    /// <param name="LastNumber">The highest number in a file's name.</param>
    /// <param name="Oldest">The oldest segment that is needed, as far as this is durable.</param>
    /// <param name="End">The end of the log; null if the log is new.</param>
    /// <param name="MustBegin">The log must continue in a new segment, because there are bytes other than zeros after its end.</param>
    internal sealed record Result(
        Dictionary<GroupId, GroupLog> Groups,
        List<Segment> Segments,
        List<SegmentFile> Free,
        int LastNumber,
        ulong Oldest,
        LogEnd? End,
        bool MustBegin);

    /// <summary>Recovers the log in a directory.</summary>
    public static Result Run(IDisk disk, WalOptions options)
    {
        using var recovery = new WalRecovery(disk, options);
        var result = recovery.Run();
        recovery._succeeded = true;
        return result;
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        if (!_succeeded)
        {
            foreach (var file in _opened)
            {
                file.Handle.Dispose();
            }
        }
    }

    private Result Run()
    {
        var damaged = ClassifyFiles();
        if (_found.Count == 0)
        {
            return RecoverNothing(damaged);
        }

        _found.Sort(static (a, b) => a.Segment.Sequence.CompareTo(b.Segment.Sequence));
        RequireOneOwner();
        RequireDistinctSequences();
        FreeSegmentsBeforeGap();

        using var reader = new SegmentReader(_found[0].Segment.File.Handle);
        DropUnfinishedSegment(reader);
        return _found.Count == 0 ? RecoverNothing(damaged: null) : ReadAll(reader);
    }

    private void RequireOneOwner()
    {
        var owner = _options.Owner ?? _found[^1].Segment.Header.Owner;
        foreach (var (segment, _) in _found)
        {
            if (segment.Header.Owner != owner)
            {
                throw Corrupt(
                    segment, 0, $"it belongs to the log of another data directory (owner {segment.Header.Owner:x}, not {owner:x})");
            }
        }
    }

    private void RequireDistinctSequences()
    {
        for (var i = 1; i < _found.Count; i++)
        {
            if (_found[i].Segment.Sequence == _found[i - 1].Segment.Sequence)
            {
                throw Corrupt(
                    _found[i].Segment,
                    0,
                    $"it says that it is segment {_found[i].Segment.Sequence}, "
                    + $"and so does {_disk.PathOf(_found[i - 1].Segment.File.Name)}: a file was added or copied");
            }
        }
    }

    // Segments that were released may still exist, with gaps between them. Only the unbroken sequence up to the newest one is needed.
    private void FreeSegmentsBeforeGap()
    {
        var firstNeeded = _found.Count - 1;
        while (firstNeeded > 0 && _found[firstNeeded - 1].Segment.Sequence + 1 == _found[firstNeeded].Segment.Sequence)
        {
            firstNeeded--;
        }

        _free.AddRange(_found.Take(firstNeeded).Select(static found => found.Segment.File));
        _found.RemoveRange(0, firstNeeded);
    }

    // Reads the header of each file, and sorts the files into _found, _free and _blank. Returns a file with a damaged header, if any.
    private SegmentFile? ClassifyFiles()
    {
        SegmentFile? damaged = null;
        var sector = new byte[SegmentHeader.Bytes];
        foreach (var name in _disk.List())
        {
            var number = SegmentFile.NumberOf(name);
            if (number == 0)
            {
                continue;
            }

            _lastNumber = Math.Max(_lastNumber, number);
            var file = new SegmentFile(name, _disk.Open(name));
            _opened.Add(file);
            var read = file.Handle.Read(0, sector);
            switch (SegmentHeader.Read(sector.AsSpan(0, read), out var header, out var seed, out var version))
            {
                case SegmentHeaderState.Valid when file.Handle.Length < (long)header.SegmentBytes:
                    throw Corrupt(
                        file,
                        file.Handle.Length,
                        $"it ends here, but had {header.SegmentBytes} bytes when segment {header.Sequence} was begun in it");
                case SegmentHeaderState.Valid:
                    _found.Add((new Segment(file, header), seed));
                    break;
                case SegmentHeaderState.UnknownVersion:
                    throw new WalFormatException(
                        $"{_disk.PathOf(name)} is of log format {version}; this program reads format {SegmentHeader.FormatVersion}. "
                        + "Nothing was changed. Start the node with the version that wrote it.");
                case SegmentHeaderState.Damaged:
                    damaged = file;
                    _free.Add(file);
                    break;
                default:
                    _blank.Add(file);
                    _free.Add(file);
                    break;
            }
        }

        return damaged;
    }

    // Handles a directory without any segment: the log is new, unless there is evidence that a log has existed.
    private Result RecoverNothing(SegmentFile? damaged)
    {
        if (damaged is not null)
        {
            throw Corrupt(damaged, 0, "neither it nor any other file has a valid segment header");
        }

        if (_options.MustExist)
        {
            throw new WalCorruptException($"{_disk.PathOf("")} holds no log, but this node has had one. {Rebuilding.Advice}");
        }

        // These files are used next. If the previous process died, their names may not be durable yet.
        _disk.SyncDirectory();
        WipeBlank();
        return new Result([], [], _free, _lastNumber, Oldest: 1, End: null, MustBegin: true);
    }

    /// <summary>
    /// Drops the newest segment if a crash has left its header without its first batch. No entries were written to such a segment, and
    /// the previous segment still exists.
    /// </summary>
    private void DropUnfinishedSegment(SegmentReader reader)
    {
        var (segment, seed) = _found[^1];
        reader.Use(segment.File.Handle);
        if (reader.TryReadBatch(SegmentHeader.Bytes, segment.Header.Generation, seed, out var head, out _) && head.Kind == BatchKind.Head)
        {
            return;
        }

        if (reader.TryFindWitness(SegmentHeader.Bytes, segment.Header.Generation, out var witness, out var durable, out _))
        {
            throw Corrupt(
                segment,
                SegmentHeader.Bytes,
                $"its first batch is damaged: the batch at offset {witness} says that everything below {durable} was durable");
        }

        if (_found.Count == 1 && segment.Sequence > 1)
        {
            throw Corrupt(segment, SegmentHeader.Bytes, "its first batch is damaged, and the segments before it are gone");
        }

        _unfinished = segment;
        _found.RemoveAt(_found.Count - 1);
    }

    /// <summary>
    /// Durably erases the headers of unused files, before their sequence numbers are used again. A header that reads as zeros is erased
    /// too: the previous process may have died before its erasure reached the disk, so the zeros may be in the page cache only. A loss
    /// of power would then bring the old header back, and two segments would have the same number.
    /// </summary>
    private void WipeBlank()
    {
        if (_unfinished is not null)
        {
            _blank.Add(_unfinished.File);
            _free.Add(_unfinished.File);
        }

        var zeros = new byte[SegmentHeader.Bytes];
        foreach (var file in _blank)
        {
            file.Handle.Write(0, zeros);
            file.Handle.Sync();
        }
    }

    // Replays all segments, checks that nothing durable is missing, and makes the end of the log durable.
    private Result ReadAll(SegmentReader reader)
    {
        var (end, checksum) = ReplaySegments(reader);
        var last = _found[^1].Segment;
        RequireNoDurableBatchAfter(reader, last, end, out var hasOnlyZerosAfterEnd);
        RequireNothingMissing(last, end);

        // If only the process died and not the machine, the last batch may be in the page cache only. It is made durable before the
        // log depends on it.
        RewriteLastBatch(last.File.Handle, end);
        last.File.Handle.Sync();
        _disk.SyncDirectory();
        WipeBlank();
        return new Result(
            _replay.Groups,
            [.. _found.Select(static found => found.Segment)],
            _free,
            _lastNumber,
            _replay.Oldest,
            new LogEnd(last, end, checksum),
            MustBegin: !hasOnlyZerosAfterEnd);
    }

    // Returns the offset at which the valid batches of the newest segment end, and the checksum of the last batch.
    private (long End, uint Checksum) ReplaySegments(SegmentReader reader)
    {
        long end = 0;
        uint checksum = 0;
        for (var i = 0; i < _found.Count; i++)
        {
            var (segment, seed) = _found[i];
            if (i > 0)
            {
                RequireContinues(segment, _found[i - 1].Segment, checksum);
            }

            // The next segment's header says where this segment ends. The newest segment has no such bound.
            var expectedEnd = i + 1 < _found.Count ? (long)_found[i + 1].Segment.Header.PredecessorEnd : Unbounded;
            (end, checksum) = ReadSegment(reader, segment, seed, expectedEnd);
            if (expectedEnd == Unbounded)
            {
                break;
            }

            if (end != expectedEnd)
            {
                throw Corrupt(
                    segment,
                    end,
                    $"the batch here is damaged: the next segment, {_disk.PathOf(_found[i + 1].Segment.File.Name)}, "
                    + $"says that this one was durable up to offset {expectedEnd}");
            }
        }

        return (end, checksum);
    }

    private void RequireContinues(Segment segment, Segment previous, uint previousChecksum)
    {
        var header = segment.Header;
        if (header.PredecessorGeneration != previous.Header.Generation || header.PredecessorChecksum != previousChecksum)
        {
            throw Corrupt(
                segment, 0, $"it does not continue {_disk.PathOf(previous.File.Name)}: a file of another log, or of another time");
        }
    }

    // The newest segment ends at its first invalid batch. Throws if there is evidence that the log once went further.
    private void RequireNoDurableBatchAfter(SegmentReader reader, Segment last, long end, out bool hasOnlyZerosAfterEnd)
    {
        if (reader.TryFindWitness(end, last.Header.Generation, out var witness, out var durable, out hasOnlyZerosAfterEnd))
        {
            throw Corrupt(
                last,
                end,
                $"the batch here is damaged: the one at offset {witness} says that everything below {durable} was durable");
        }

        if (_unfinished is not null && (ulong)end < _unfinished.Header.PredecessorEnd)
        {
            throw Corrupt(
                last,
                end,
                $"the batch here is damaged: {_disk.PathOf(_unfinished.File.Name)}, which was about to follow, "
                + $"says that this segment was durable up to offset {_unfinished.Header.PredecessorEnd}");
        }

        if (_replay.SealedTo > last.Sequence)
        {
            throw Corrupt(last, end, $"it says that segment {_replay.SealedTo} follows, but no file has a valid header for it");
        }
    }

    // Throws unless the replayed segments hold everything that the groups still need.
    private void RequireNothingMissing(Segment last, long end)
    {
        if (_replay.Oldest < _found[0].Segment.Sequence)
        {
            throw Corrupt(
                _found[0].Segment,
                0,
                $"the segment before it, {_found[0].Segment.Sequence - 1}, is missing: "
                + $"the log is needed from segment {_replay.Oldest} on");
        }

        if (_replay.Check() is { } missing)
        {
            throw Corrupt(last, end, missing);
        }

        foreach (var (segment, _) in _found)
        {
            var holdsNeededEntries = segment.LiveRuns > 0;
            if (holdsNeededEntries && segment.Sequence < _replay.Oldest)
            {
                throw Corrupt(
                    segment,
                    0,
                    $"it holds entries that are needed, though the log says that it is needed from segment {_replay.Oldest} on only");
            }
        }
    }

    // Only the last batch can be missing on the disk, because each batch says that all earlier ones were durable. If its sync
    // failed and the process exited, the kernel may have marked the pages as clean. Another sync would then succeed without
    // writing (fsyncgate, hazard 9). So the same bytes are written again first. A crash in between changes nothing.
    private void RewriteLastBatch(IDiskFile file, long end)
    {
        var from = _lastBatchOffset == SegmentHeader.Bytes ? 0 : _lastBatchOffset; // The first batch was written together with the header.
        var bytes = new byte[end - from];
        var read = file.Read(from, bytes);
        file.Write(from, bytes.AsSpan(0, read));
    }

    private (long End, uint Checksum) ReadSegment(SegmentReader reader, Segment segment, uint seed, long expectedEnd)
    {
        reader.Use(segment.File.Handle);
        long offset = SegmentHeader.Bytes;
        var checksum = seed;
        while (offset < expectedEnd && reader.TryReadBatch(offset, segment.Header.Generation, checksum, out var header, out var records))
        {
            // The first batch of a segment must be of kind Head, and no other batch may be.
            var isFirstBatch = offset == SegmentHeader.Bytes;
            var isHeadBatch = header.Kind == BatchKind.Head;
            if (isFirstBatch != isHeadBatch)
            {
                throw Corrupt(segment, offset, $"a batch of kind {header.Kind} stands in the wrong place");
            }

            if (_replay.Apply(segment, offset, header, records) is { } problem)
            {
                throw Corrupt(segment, offset, problem);
            }

            _lastBatchOffset = offset;
            offset += header.BatchBytes;
            checksum = header.Checksum;
        }

        return (offset, checksum);
    }

    private WalCorruptException Corrupt(Segment segment, long offset, string what) => Corrupt(segment.File, offset, what);

    private WalCorruptException Corrupt(SegmentFile file, long offset, string what) =>
        new($"The log is damaged: {_disk.PathOf(file.Name)}, offset {offset}: {what}. A crash can't cause this. {Rebuilding.Advice}");
}
