using Flotilla.Raft;
using Flotilla.Storage.Segments;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>How a Raft group stops needing the oldest segment of the write-ahead log, so that the segment can be reused.</summary>
internal enum Relief
{
    /// <summary>
    /// The group saves its state elsewhere: a snapshot replaces its entries, and a checkpoint its writes in mode quorum or async.
    /// </summary>
    Release,

    /// <summary>The group's old entries are copied to the end of the log.</summary>
    Rewrite,
}

/// <summary>
/// Keeps the node's write-ahead log from growing for ever. All Raft groups share this log, and its oldest segment file can be reused only
/// when no group still needs data there (a pin). This class decides when a group should free that segment, and which group is next. All
/// writes use the same disk, so this work is spread:
/// <list type="number">
/// <item>The log may be <see cref="TargetBytes"/> long. From half of that on, the groups in the oldest segment get their turns one
/// by one, so that all have had theirs when the log reaches that length. Progress is measured by the log itself: without writes
/// there is nothing to do, unless the disk is low.</item>
/// <item>One snapshot is written at a time. The group with the oldest snapshot is in the oldest segment. So the groups take turns,
/// and their snapshots are spread over the log from the first round on.</item>
/// <item>If a group has less than a sixteenth of its share of the log, its entries are appended again instead. That costs less than
/// a snapshot, and its followers lose nothing. If it writes meanwhile, that fails, and it takes a snapshot after all.</item>
/// <item>A snapshot can't contain uncommitted entries. If they are still uncommitted when their group is asked again, they are
/// appended again, however many.</item>
/// <item>On a small disk the log is shorter: at most half as long as the free space, but at least as long as the segments that
/// every log may have.</item>
/// </list>
/// </summary>
/// <param name="segmentBytes">Bytes of a segment.</param>
/// <param name="bytesPerGroup">Bytes that each group adds to the log's length.</param>
/// <param name="freeBytes">Returns the free bytes of the disk.</param>
internal sealed class LogUpkeep(long segmentBytes, long bytesPerGroup, Func<long> freeBytes)
{
    /// <summary>How long a group has to free a segment before it is asked again, in milliseconds.</summary>
    public const double TimeoutMs = 5000;

    /// <summary>Even if the log is too long, the groups are checked only after this many more bytes.</summary>
    public const long MinSpacingBytes = 64 << 10;

    private const int BaseSegments = 8;

    private readonly Dictionary<GroupId, Turn> _turns = [];
    private long _nextCheckAtBytes;
    private ulong _oldestSegment;
    private GroupId? _releasingGroup; // The group that was asked for a snapshot and has not finished; null if there is none.

    /// <summary>How long the log may be.</summary>
    public long TargetBytes(int groups)
    {
        var least = BaseSegments * segmentBytes;
        var wanted = least + (groups * bytesPerGroup);
        return Math.Max(least, Math.Min(wanted, freeBytes() / 2));
    }

    /// <summary>Whether to check the groups in the oldest segment now.</summary>
    /// <param name="length">Bytes from the oldest segment's beginning to the log's end.</param>
    /// <param name="written">Bytes written to the log so far.</param>
    /// <param name="groups">Groups in the log.</param>
    public bool IsDue(long length, long written, int groups) => written >= _nextCheckAtBytes && length > TargetBytes(groups) / 2;

    /// <summary>Returns the next group and how it frees the segment; null if there is nothing to do now.</summary>
    /// <param name="pins">The groups in the oldest segment.</param>
    /// <param name="space">Bytes until the log reaches its target length; negative if it is longer.</param>
    /// <param name="written">Bytes written to the log so far.</param>
    /// <param name="isWriting">Some group's snapshot or checkpoint is being written.</param>
    /// <param name="now">The time.</param>
    public (SegmentPin Pin, Relief How)? Next(IReadOnlyList<SegmentPin> pins, long space, long written, bool isWriting, Instant now)
    {
        _nextCheckAtBytes = written + MinSpacingBytes;

        // The turns belong to one segment, so they start over once another segment is the oldest.
        if (pins.Count > 0 && pins[0].Segment != _oldestSegment)
        {
            _oldestSegment = pins[0].Segment;
            _turns.Clear();
            _releasingGroup = null;
        }

        // The releasing group is done when it has left the segment. It also loses its turn if it has timed out and writes nothing.
        if (_releasingGroup is { } group)
        {
            var hasLeftSegment = pins.All(pin => pin.Group != group);
            if (hasLeftSegment || (!isWriting && !WasAskedRecently(_turns[group], now)))
            {
                _releasingGroup = null;
            }
        }

        foreach (var pin in pins)
        {
            var turn = _turns.GetValueOrDefault(pin.Group);

            // Rules 3 and 4. Writes of the modes quorum and async (Registers) are never copied, and always need a checkpoint.
            var isSmallAndIdle = pin.Bytes <= bytesPerGroup / 16 && !turn.HasCopyFailed;
            var hasRefusedTwice = turn.Refusals > 1;
            var how = pin.Registers == 0 && (isSmallAndIdle || hasRefusedTwice) ? Relief.Rewrite : Relief.Release;
            var mustWaitForOtherSnapshot = how == Relief.Release && _releasingGroup is not null;
            if (WasAskedRecently(turn, now) || mustWaitForOtherSnapshot)
            {
                continue;
            }

            _turns[pin.Group] = turn with { AskedAt = now };
            if (how == Relief.Release)
            {
                _releasingGroup = pin.Group;
            }

            // Spread the turns of the remaining groups over the space that the log may still grow (rule 1).
            _nextCheckAtBytes = written + Math.Max(MinSpacingBytes, space / pins.Count);
            return (pin, how);
        }

        return null;
    }

    /// <summary>The group could not free its entries, because a snapshot can't contain them yet.</summary>
    public void Refused(GroupId group)
    {
        if (_turns.TryGetValue(group, out var turn))
        {
            _turns[group] = turn with { Refusals = turn.Refusals + 1 };
        }

        if (_releasingGroup == group)
        {
            _releasingGroup = null;
        }
    }

    /// <summary>
    /// Reports that copying a group's entries has failed. After its first failure, the group is asked for a snapshot without waiting for
    /// the timeout (rule 3).
    /// </summary>
    public void Missed(GroupId group)
    {
        if (_turns.TryGetValue(group, out var turn) && turn is { HasCopyFailed: false, Refusals: 0 })
        {
            _turns[group] = new Turn(AskedAt: null, Refusals: 0, HasCopyFailed: true);
        }
    }

    private static bool WasAskedRecently(in Turn turn, Instant now) => turn.AskedAt is { } at && now.MsSince(at) < TimeoutMs;

    /// <summary>
    /// A group's attempts to free the oldest segment: when it was last asked, how often it could not take a snapshot, and whether copying
    /// its entries has failed.
    /// </summary>
    private readonly record struct Turn(Instant? AskedAt, int Refusals, bool HasCopyFailed);
}
