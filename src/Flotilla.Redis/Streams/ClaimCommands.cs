namespace Flotilla.Redis.Streams;

/// <summary>
/// <c>XCLAIM</c> and <c>XAUTOCLAIM</c>: a consumer takes over pending entries, which were delivered to a consumer of its group but not
/// acknowledged. An instance runs one command. A <c>Try</c> method that returns false has written the error reply.
/// </summary>
internal sealed class ClaimCommands(DataRun call)
{
    private const int DefaultCount = 100;

    /// <summary>As in Redis, <c>XAUTOCLAIM</c> examines at most this many pending entries for each entry that it may claim.</summary>
    private const int VisitsPerClaim = 10;

    private readonly List<(StreamId Id, ReadOnlyMemory<byte> Fields)> _claimed = [];
    private readonly List<StreamId> _deleted = [];
    private readonly long _nowMs = call.Records.WallMs;
    private long _leastIdleMs;

    /// <summary>The delivery time that <c>IDLE</c> or <c>TIME</c> sets; negative for the present time.</summary>
    private long _deliveredMs = -1;

    /// <summary>The delivery count that <c>RETRYCOUNT</c> sets; negative if the option was not given.</summary>
    private long _deliveries = -1;

    private bool _isForced;
    private bool _wantsOnlyIds;

    public static void Claim(DataRun call) => new ClaimCommands(call).ClaimNamed();

    public static void ClaimIdle(DataRun call) => new ClaimCommands(call).ClaimRange();

    /// <summary><c>XCLAIM key group consumer min-idle-time id … [options]</c>.</summary>
    private void ClaimNamed()
    {
        const int firstIdAt = 5;
        var ids = call.IdsFrom(firstIdAt);
        if (!call.TryOpenGroup(out var group) || !TryLeastIdle() || !TryClaimOptions(firstIdAt + ids.Count, out var lastId))
        {
            return;
        }

        if (lastId > group.LastId)
        {
            group.MoveTo(lastId, group.EntriesRead);
        }

        _ = Claim(group, ids, ids.Count);
        ReplyClaimed();
    }

    /// <summary><c>XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]</c>.</summary>
    private void ClaimRange()
    {
        if (!TryLeastIdle()
            || !call.TryBound(5, isEnd: false, out var first)
            || !TryAutoClaimOptions(out var maxCount)
            || !call.TryOpenGroup(out var group))
        {
            return;
        }

        var maxExamined = (int)Math.Min(maxCount * VisitsPerClaim, DataRun.MaxSteps);

        // One more id is read than may be examined. That id can become the cursor.
        var ids = group.Pending.Between(first, StreamId.Max, maxExamined + 1).Select(static pending => pending.Id).ToList();
        var examined = Claim(group, [.. ids.Take(maxExamined)], maxCount);
        call.Reply.Array(3);
        call.Reply.Id(ids.ElementAtOrDefault(examined)); // The cursor: the first id that was not examined, or 0-0 at the end.
        ReplyClaimed();
        call.ReplyEach(_deleted, call.Reply.Id);
    }

    // Goes through the ids until the limit is reached by claimed and deleted entries. Returns how many ids it has examined.
    private int Claim(ConsumerGroup group, List<StreamId> ids, long maxCount)
    {
        group.Pending.Expect(ids);
        group.Stream.Entries.Expect(ids);
        var consumer = group.ConsumerOf(call[3]);
        var examined = 0;
        for (; examined < ids.Count && _claimed.Count + _deleted.Count < maxCount; examined++)
        {
            var id = ids[examined];
            var pending = group.FindPending(id);
            if (!group.Stream.Entries.TryGet(id, out var fields))
            {
                _ = group.Acknowledge(id); // The entry was deleted from the stream, so it must not stay pending.
                _deleted.Add(id);
            }
            else if (MayClaim(pending))
            {
                var earlierDeliveries = pending?.Deliveries ?? 1;
                var countedDeliveries = earlierDeliveries + (_wantsOnlyIds ? 0 : 1); // JUSTID does not count as a delivery.
                var deliveredMs = _deliveredMs < 0 ? _nowMs : Math.Min(_deliveredMs, _nowMs);
                group.Deliver(id, consumer, deliveredMs, _deliveries >= 0 ? _deliveries : countedDeliveries);
                _claimed.Add((id, fields));
            }
        }

        group.See(consumer, _nowMs, isActive: _claimed.Count > 0);
        return examined;
    }

    // A pending entry must have been idle for long enough. Any other entry needs the option FORCE.
    private bool MayClaim(PendingEntry? pending) => pending is { } entry ? entry.IdleMs(call.Records) >= _leastIdleMs : _isForced;

    private void ReplyClaimed() => call.ReplyEach(_claimed, _wantsOnlyIds ? entry => call.Reply.Id(entry.Id) : call.ReplyEntry);

    private bool TryLeastIdle() => call.TryInteger(call[4], out _leastIdleMs, $"ERR Invalid min-idle-time argument for {call.Option(0)}");

    private bool TryClaimOptions(int from, out StreamId lastId)
    {
        lastId = StreamId.Zero;
        var isValid = true;
        for (var at = from; isValid && at < call.Count; at++)
        {
            var option = call.Option(at);
            var hasValue = at + 1 < call.Count;
            var invalid = $"ERR Invalid {option} option argument for XCLAIM";
            switch (option)
            {
                case "FORCE":
                    _isForced = true;
                    break;
                case "JUSTID":
                    _wantsOnlyIds = true;
                    break;
                case "IDLE" when hasValue:
                    isValid = call.TryInteger(call[++at], out var idleMs, invalid);
                    _deliveredMs = _nowMs - idleMs;
                    break;
                case "TIME" when hasValue:
                    isValid = call.TryInteger(call[++at], out _deliveredMs, invalid);
                    break;
                case "RETRYCOUNT" when hasValue:
                    isValid = call.TryInteger(call[++at], out _deliveries, invalid);
                    break;
                case "LASTID" when hasValue:
                    isValid = call.TryId(call[++at], out lastId);
                    break;
                default:
                    return call.Fail($"ERR Unrecognized XCLAIM option '{call.Quote(at)}'");
            }
        }

        return isValid;
    }

    private bool TryAutoClaimOptions(out long count)
    {
        const string invalid = "ERR COUNT must be > 0";
        count = DefaultCount;
        var isValid = true;
        for (var at = 6; isValid && at < call.Count; at++)
        {
            switch (call.Option(at))
            {
                case "JUSTID":
                    _wantsOnlyIds = true;
                    break;
                case "COUNT" when at + 1 < call.Count:
                    isValid = call.TryInteger(call[++at], out count, invalid)
                        && (count is > 0 and <= long.MaxValue / StreamId.Size || call.Fail(invalid));
                    break;
                default:
                    return call.Fail(DataErrors.Syntax);
            }
        }

        return isValid;
    }
}
