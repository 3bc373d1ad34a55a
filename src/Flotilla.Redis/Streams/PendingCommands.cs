using System.Globalization;
using System.Text;

namespace Flotilla.Redis.Streams;

/// <summary>
/// <c>XACK</c> and <c>XPENDING</c>, which acknowledge and list the pending entries of a consumer group: the entries that were delivered to
/// a consumer, but not acknowledged yet.
/// </summary>
internal static class PendingCommands
{
    public static void Acknowledge(DataRun call)
    {
        if (!call.TryOpenStream(1, out var stream))
        {
            return;
        }

        if (stream.FindGroup(call[2]) is not { } group)
        {
            call.Reply.Number(0);
        }
        else if (call.TryIds(3, out var ids))
        {
            group.Pending.Expect(ids);
            var acknowledged = 0;
            foreach (var id in ids)
            {
                acknowledged += group.Acknowledge(id) ? 1 : 0;
            }

            call.Reply.Number(acknowledged);
        }
    }

    public static void List(DataRun call)
    {
        if (call.Count > 3)
        {
            ListRange(call);
        }
        else if (call.TryOpenGroup(out var group))
        {
            Summarize(call, group);
        }
    }

    /// <summary><c>XPENDING key group</c>: the count, the lowest and the highest id, and the count of each consumer.</summary>
    private static void Summarize(DataRun call, ConsumerGroup group)
    {
        var reply = call.Reply;
        var count = group.Pending.Count;
        reply.Array(4);
        reply.Number(count);
        if (count == 0)
        {
            reply.Null();
            reply.Null();
            reply.NullArray();
            return;
        }

        reply.Id(group.Pending.Between(StreamId.Zero, StreamId.Max, 1).First().Id);
        reply.Id(group.Pending.Between(StreamId.Zero, StreamId.Max, 1, backwards: true).First().Id);
        var consumers = group.AllConsumers().ConvertAll(consumer => (consumer.Name, Count: group.PendingCountOf(consumer)));
        call.ReplyEach(consumers.FindAll(static consumer => consumer.Count > 0), consumer =>
        {
            reply.Array(2);
            reply.Bytes(consumer.Name.Span);
            reply.Bytes(Encoding.ASCII.GetBytes(consumer.Count.ToString(CultureInfo.InvariantCulture)));
        });
    }

    /// <summary><c>XPENDING key group [IDLE min-idle-time] start end count [consumer]</c>.</summary>
    private static void ListRange(DataRun call)
    {
        var hasIdle = call.Option(3) == "IDLE";
        var startAt = hasIdle ? 5 : 3;
        var endAt = startAt + 1;
        var countAt = startAt + 2;
        var consumerAt = startAt + 3;
        var leastIdleMs = 0L;
        var hasRange = (call.Count is >= 6 and <= 9 || call.Fail(DataErrors.Syntax))
            && (!hasIdle || call.TryInteger(call[4], out leastIdleMs))
            && (countAt < call.Count || call.Fail(DataErrors.Syntax));
        if (!hasRange
            || !call.TryInteger(call[countAt], out var count)
            || !call.TryBound(startAt, isEnd: false, out var first)
            || !call.TryBound(endAt, isEnd: true, out var last)
            || !call.TryOpenGroup(out var group))
        {
            return;
        }

        var namesConsumer = consumerAt < call.Count;
        var owner = namesConsumer ? group.FindConsumer(call[consumerAt]) : null;
        var isUnknownConsumer = namesConsumer && owner is null;
        var maxCount = isUnknownConsumer ? 0 : (int)Math.Clamp(count, 0, int.MaxValue);

        // With IDLE, the count applies only after the filter below.
        var range = group.PendingBetween(first, last, leastIdleMs > 0 ? long.MaxValue : maxCount, owner);
        var listed = range.Where(pending => pending.IdleMs(call.Records) >= leastIdleMs).Take(maxCount).ToList();
        call.ReplyEach(listed, pending =>
        {
            call.Reply.Array(4);
            call.Reply.Id(pending.Id);
            call.Reply.Bytes(pending.OwnerName.Span);
            call.Reply.Number(pending.IdleMs(call.Records));
            call.Reply.Number(pending.Deliveries);
        });
    }
}
