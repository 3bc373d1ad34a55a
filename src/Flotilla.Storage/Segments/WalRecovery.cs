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
/// durable when it was written, and its head says so. The same order holds for a new segment's header and first batch, and for
/// the seal of the old segment.</item>
/// <item><b>Old segments must be complete.</b> The header of the next segment names the end and the last checksum of the previous
/// one. A segment that ends earlier is damaged.</item>
/// <item><b>The newest segment ends at the first invalid batch.</b> Recovery searches all later bytes for batch heads of the same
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
/// The one gap: damage to the last synced batch, and to all heads after it, looks like an incomplete write. A log that was closed
/// normally ends with a batch that closes this gap.
/// </remarks>
internal sealed class WalRecovery : IDisposable
{
    private readonly IDisk _disk;
    private readonly WalOptions _options;
    private readonly List<SegmentFile> _free = []; // Files that hold no needed segment.
    private readonly List<SegmentFile> _blank = []; // The free files whose header is, or must become, zeros.
    private readonly List<SegmentFile> _opened = [];
    private readonly List<(Segment Segment, uint Seed)> _found = []; // Seed is the header's checksum, which the first batch continues.
    private readonly LogReplay _replay = new();
    private Segment? _unfinished; // The newest segment, if a crash left it without its first batch.
    private long _lastBatch; // The offset of the last valid batch in its segment.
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
                file.File.Dispose();
            }
        }
    }

    private Result Run()
    {
        var damaged = Classify();
        if (_found.Count == 0)
        {
            return RecoverNothing(damaged);
        }

        _found.Sort(static (a, b) => a.Segment.Sequence.CompareTo(b.Segment.Sequence));
        var owner = _options.Owner ?? _found[^1].Segment.Header.Owner;
        if (_found.FindIndex(f => f.Segment.Header.Owner != owner) is >= 0 and var foreign)
        {
            var segment = _found[foreign].Segment;
            throw Corrupt(segment, 0, $"it belongs to the log of another data directory (owner {segment.Header.Owner:x}, not {owner:x})");
        }

        for (var i = 1; i < _found.Count; i++)
        {
            if (_found[i].Segment.Sequence == _found[i - 1].Segment.Sequence)
            {
                throw Corrupt(
                    _found[i].Segment,
                    0,
                    $"it says that it is segment {_found[i].Segment.Sequence}, "
                    + $"and so does {_disk.PathOf(_found[i - 1].Segment.Slot.Name)}: a file was added or copied");
            }
        }

        // Older segments may or may not exist. Only the unbroken sequence up to the newest one is needed.
        var begin = _found.Count - 1;
        while (begin > 0 && _found[begin - 1].Segment.Sequence + 1 == _found[begin].Segment.Sequence)
        {
            begin--;
        }

        _free.AddRange(_found.Take(begin).Select(static f => f.Segment.Slot));
        _found.RemoveRange(0, begin);

        using var reader = new SegmentReader(_found[0].Segment.Slot.File);
        if (DropUnfinished(reader))
        {
            return RecoverNothing(null);
        }

        return ReadAll(reader);
    }

    // Reads the header of each file, and sorts the files into _found, _free and _blank. Returns a file with a damaged header, if any.
    private SegmentFile? Classify()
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
            var read = file.File.Read(0, sector);
            switch (SegmentHeader.Read(sector.AsSpan(0, read), out var header, out var seed, out var version))
            {
                case SegmentHeaderState.Valid when file.File.Length < (long)header.SegmentBytes:
                    throw Corrupt(
                        file,
                        file.File.Length,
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
        return new Result([], [], _free, _lastNumber, 1, null, MustBegin: true);
    }

    /// <summary>
    /// A crash at the start of the newest segment can leave its header without its first batch. Nothing was written to it then,
    /// and the previous segment still exists, so it is dropped. Returns true if there is no segment left.
    /// </summary>
    private bool DropUnfinished(SegmentReader reader)
    {
        var (segment, seed) = _found[^1];
        reader.Use(segment.Slot.File);
        if (reader.TryReadBatch(SegmentHeader.Bytes, segment.Header.Generation, seed, out var head, out _) && head.Kind == BatchKind.Head)
        {
            return false;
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
        return _found.Count == 0;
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
            _blank.Add(_unfinished.Slot);
            _free.Add(_unfinished.Slot);
        }

        var zeros = new byte[SegmentHeader.Bytes];
        foreach (var file in _blank)
        {
            file.File.Write(0, zeros);
            file.File.Sync();
        }
    }

    // Replays all segments, checks that nothing durable is missing, and makes the end of the log durable.
    private Result ReadAll(SegmentReader reader)
    {
        long end = 0;
        uint checksum = 0;
        for (var i = 0; i < _found.Count; i++)
        {
            var (segment, seed) = _found[i];
            var header = segment.Header;
            if (i > 0
                && (header.PredecessorGeneration != _found[i - 1].Segment.Header.Generation || header.PredecessorChecksum != checksum))
            {
                throw Corrupt(
                    segment,
                    0,
                    $"it does not continue {_disk.PathOf(_found[i - 1].Segment.Slot.Name)}: a file of another log, or of another time");
            }

            // The next segment's header says where this segment ends. The newest segment has no such bound.
            var stop = i + 1 < _found.Count ? (long)_found[i + 1].Segment.Header.PredecessorEnd : long.MaxValue;
            (end, checksum) = ReadSegment(reader, segment, seed, stop);
            if (stop == long.MaxValue)
            {
                break;
            }

            if (end != stop)
            {
                throw Corrupt(
                    segment,
                    end,
                    $"the batch here is damaged: the next segment, {_disk.PathOf(_found[i + 1].Segment.Slot.Name)}, "
                    + $"says that this one was durable up to offset {stop}");
            }
        }

        // The newest segment ends at its first invalid batch. Look for evidence that the log once went further.
        var last = _found[^1].Segment;
        if (reader.TryFindWitness(end, last.Header.Generation, out var witness, out var durable, out var clean))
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
                $"the batch here is damaged: {_disk.PathOf(_unfinished.Slot.Name)}, which was about to follow, "
                + $"says that this segment was durable up to offset {_unfinished.Header.PredecessorEnd}");
        }

        if (_replay.SealedTo > last.Sequence)
        {
            throw Corrupt(last, end, $"it says that segment {_replay.SealedTo} follows, but no file has a valid header for it");
        }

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

        if (_found.FindIndex(f => f.Segment.LiveRuns > 0 && f.Segment.Sequence < _replay.Oldest) is >= 0 and var needed)
        {
            throw Corrupt(
                _found[needed].Segment,
                0,
                $"it holds entries that are needed, though the log says that it is needed from segment {_replay.Oldest} on only");
        }

        // If only the process died and not the machine, some of these bytes may be in the page cache only. They are made durable
        // before the log depends on them.
        WriteAgain(last.Slot.File, end);
        last.Slot.File.Sync();
        _disk.SyncDirectory();
        WipeBlank();
        return new Result(
            _replay.Groups,
            [.. _found.Select(static f => f.Segment)],
            _free,
            _lastNumber,
            _replay.Oldest,
            new LogEnd(last, end, checksum),
            MustBegin: !clean);
    }

    // Only the last batch can be missing on the disk, because each batch says that all earlier ones were durable. If its sync
    // failed and the process exited, the kernel may have marked the pages as clean. Another sync would then succeed without
    // writing (fsyncgate, hazard 9). So the same bytes are written again first. A crash in between changes nothing.
    private void WriteAgain(IDiskFile file, long end)
    {
        var from = _lastBatch == SegmentHeader.Bytes ? 0 : _lastBatch; // The first batch was written together with the header.
        var bytes = new byte[end - from];
        var read = file.Read(from, bytes);
        file.Write(from, bytes.AsSpan(0, read));
    }

    private (long End, uint Checksum) ReadSegment(SegmentReader reader, Segment segment, uint seed, long stop)
    {
        reader.Use(segment.Slot.File);
        long offset = SegmentHeader.Bytes;
        var checksum = seed;
        while (offset < stop && reader.TryReadBatch(offset, segment.Header.Generation, checksum, out var header, out var records))
        {
            // The first batch of a segment must be of kind Head, and no other batch may be.
            if ((header.Kind == BatchKind.Head) != (offset == SegmentHeader.Bytes))
            {
                throw Corrupt(segment, offset, $"a batch of kind {header.Kind} stands in the wrong place");
            }

            if (_replay.Apply(segment, offset, header, records) is { } wrong)
            {
                throw Corrupt(segment, offset, wrong);
            }

            _lastBatch = offset;
            offset += header.BatchBytes;
            checksum = header.Checksum;
        }

        return (offset, checksum);
    }

    private WalCorruptException Corrupt(Segment segment, long offset, string what) => Corrupt(segment.Slot, offset, what);

    private WalCorruptException Corrupt(SegmentFile file, long offset, string what) =>
        new($"The log is damaged: {_disk.PathOf(file.Name)}, offset {offset}: {what}. A crash can't cause this. {Rebuilding.Advice}");
}
