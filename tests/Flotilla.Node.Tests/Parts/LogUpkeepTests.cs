using Flotilla.Node.Replicas.Disk;
using Flotilla.Raft;
using Flotilla.Storage.Segments;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Which group must release the log's oldest segment, and when. The log here consists of numbers only.</summary>
public sealed class LogUpkeepTests
{
    private const long Segment = 16 << 20;
    private const long Share = 4 << 20;

    [Theory]
    [InlineData(3)]
    [InlineData(64)]
    [InlineData(300)]
    public void Groups_that_write_evenly_take_snapshots_in_turn_and_the_log_keeps_to_its_length(int groups)
    {
        var log = new Log(groups, idle: 0);
        var target = log.Upkeep.TargetBytes(groups);
        log.Write(10 * target);
        Assert.InRange(log.Longest, target / 2, target + Segment);
        Assert.Equal(0, log.Rewrites);

        // Each group takes about one snapshot while the whole log is written once. They are spread over that time.
        Assert.InRange(log.Snapshots.Count, 8 * groups, 25 * groups);
        var window = target / 4;
        var most = log.Snapshots.Max(at => log.Snapshots.Count(other => other >= at && other < at + window));
        Assert.InRange(most, 1, Math.Max(3, groups));
    }

    [Fact]
    public void Groups_that_write_nothing_are_written_again_and_take_no_snapshot()
    {
        var log = new Log(groups: 300, idle: 299);
        var target = log.Upkeep.TargetBytes(300);
        log.Write(5 * target);
        Assert.InRange(log.Longest, target / 2, target + Segment);
        Assert.InRange(log.Rewrites, 299, 12 * 299);
        Assert.InRange(log.Snapshots.Count, 3, 30);
    }

    [Fact]
    public void On_a_small_disk_the_log_leaves_most_of_the_space_free()
    {
        long TargetWith(long free) => new LogUpkeep(Segment, Share, () => free).TargetBytes(300);
        Assert.Equal((8 * Segment) + (300 * Share), TargetWith(1000L << 30));
        Assert.Equal(9 * Segment, TargetWith(18 * Segment));
        Assert.Equal(8 * Segment, TargetWith(Segment));
    }

    [Fact]
    public void Nothing_is_asked_for_while_the_log_is_short()
    {
        var upkeep = new LogUpkeep(Segment, Share, static () => long.MaxValue);
        Assert.False(upkeep.IsDue((upkeep.TargetBytes(3) / 2) - 1, 1 << 30, 3));
        Assert.True(upkeep.IsDue((upkeep.TargetBytes(3) / 2) + 1, 1 << 30, 3));
    }

    [Fact]
    public void Entries_that_fit_into_no_snapshot_are_written_again_once_they_were_refused_twice()
    {
        var upkeep = new LogUpkeep(Segment, Share, static () => long.MaxValue);
        SegmentPin[] pins = [new(new GroupId(1), new LogIndex(9), 7, Bytes: 20 << 20, Segment: 4)];
        var now = new Instant(1_000_000);
        foreach (var expected in new[] { Relief.Release, Relief.Release, Relief.Rewrite })
        {
            Assert.Equal(expected, upkeep.Next(pins, 0, 0, isWriting: false, now)!.Value.How);
            upkeep.Refused(new GroupId(1));
            Assert.Null(upkeep.Next(pins, 0, 0, isWriting: false, now.PlusMs(LogUpkeep.TimeoutMs - 1)));
            now = now.PlusMs(LogUpkeep.TimeoutMs);
        }
    }

    [Fact]
    public void A_small_group_that_keeps_writing_is_asked_to_release_at_once_and_does_not_hold_up_the_log()
    {
        var upkeep = new LogUpkeep(Segment, Share, static () => long.MaxValue);
        SegmentPin[] pins = [new(new GroupId(1), new LogIndex(9), 7, Bytes: 1000, Segment: 4)];
        var now = new Instant(1_000_000);
        Assert.Equal(Relief.Rewrite, upkeep.Next(pins, 0, 0, isWriting: false, now)?.How);
        upkeep.Missed(new GroupId(1));
        Assert.Equal(Relief.Release, upkeep.Next(pins, 0, 0, isWriting: false, now)?.How);
    }

    [Fact]
    public void Register_records_are_never_written_again_and_one_group_at_a_time_is_asked_to_release()
    {
        var upkeep = new LogUpkeep(Segment, Share, static () => long.MaxValue);
        SegmentPin[] pins = [
            new(new GroupId(1), default, 7, Registers: 3, Segment: 4),
            new(new GroupId(2), new LogIndex(9), 7, Bytes: 20 << 20, Segment: 4)];
        var now = new Instant(1_000_000);
        Assert.Equal((new GroupId(1), Relief.Release), Chosen(upkeep.Next(pins, 0, 0, isWriting: false, now)));
        Assert.Null(upkeep.Next(pins, 0, 0, isWriting: true, now.PlusMs(2 * LogUpkeep.TimeoutMs)));
        Assert.Equal((new GroupId(2), Relief.Release), Chosen(upkeep.Next(pins[1..], 0, 0, isWriting: false, now.PlusMs(1))));
    }

    private static (GroupId Group, Relief How)? Chosen((SegmentPin Pin, Relief How)? next) =>
        next is { } chosen ? (chosen.Pin.Group, chosen.How) : null;

    /// <summary>
    /// All but the first <paramref name="idle"/> groups write at the same rate. A snapshot takes as long as writing 1 MiB of log.
    /// </summary>
    private sealed class Log(int groups, int idle)
    {
        private const long Step = 64 << 10;
        private const long SnapshotTakes = 1 << 20;
        private readonly long[] _first = new long[groups]; // Where the entries of each group begin.
        private readonly long[] _snapshot = new long[groups];
        private long _end;
        private (int Group, long EndsAt)? _writing;

        public LogUpkeep Upkeep { get; } = new(Segment, Share, static () => long.MaxValue);

        public long Longest { get; private set; }

        public int Rewrites { get; private set; }

        public List<long> Snapshots { get; } = [];

        public void Write(long bytes)
        {
            for (var until = _end + bytes; _end < until; _end += Step)
            {
                var oldest = _first.Min() / Segment;
                var length = _end - (oldest * Segment);
                Longest = Math.Max(Longest, length);
                if (_writing is { } file && _end >= file.EndsAt)
                {
                    _snapshot[file.Group] = file.EndsAt - SnapshotTakes;
                    _writing = null;
                    LetGo(file.Group, oldest);
                }

                if (Upkeep.IsDue(length, _end, groups)
                    && Upkeep.Next(
                        Pins(oldest), Upkeep.TargetBytes(groups) - length, _end, _writing is not null, new Instant(_end / 10)) is { } next)
                {
                    Relieve((int)next.Pin.Group.Value - 1, next.How, oldest);
                }
            }
        }

        private void Relieve(int group, Relief how, long oldest)
        {
            if (how == Relief.Rewrite)
            {
                Rewrites++;
                _first[group] = _end;
            }
            else if (_snapshot[group] >= (oldest + 1) * Segment)
            {
                LetGo(group, oldest);
            }
            else
            {
                Assert.Null(_writing);
                Snapshots.Add(_end);
                _writing = (group, _end + SnapshotTakes);
            }
        }

        private void LetGo(int group, long oldest) =>
            _first[group] = Math.Max(_first[group], Math.Min(_snapshot[group], (((oldest + (_end / Segment)) / 2) + 1) * Segment));

        private SegmentPin[] Pins(long oldest) =>
        [
            .. Enumerable.Range(0, groups).Where(g => _first[g] / Segment == oldest && oldest < _end / Segment)
                .Select(g => new SegmentPin(
                    new GroupId((ulong)g + 1), new LogIndex(1), 1,
                    Bytes: g < idle ? 100 : (_end - _first[g]) / (groups - idle),
                    Segment: (ulong)oldest)),
        ];
    }
}
