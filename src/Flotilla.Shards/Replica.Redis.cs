using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Redis;
using Flotilla.Topology;

namespace Flotilla.Shards;

/// <content>Redis commands that only read. They wait for a read index as gets do. Registers can't run them.</content>
public sealed partial class Replica
{
    /// <summary>Runs a <see cref="CommandKind.RedisRead"/>. Answered like a write.</summary>
    public void Read(RequestId id, in Command command, Instant deadline, ClockReading clock)
    {
        if (RedisBatch.Refusal(in command, _options, out var batch) is { } code)
        {
            _output.Replies.Add((id, CommandResult.Of(code)));
        }
        else
        {
            Read(id, new RedisRead(in batch, Slot.Of(command.Key.Span)), deadline, clock);
        }
    }

    /// <summary>The same for commands of this process. They belong to the replica until the answer, whose value is their memory.</summary>
    public void Read(RequestId id, RedisRead commands, Instant deadline, ClockReading clock)
    {
        if (Waiting >= _options.MaxWaiting)
        {
            _output.Replies.Add((id, Busy.Of(BusyCause.Queue)));
            return;
        }

        var (way, isOld) = (Way, Raft.Level < FormatLevel.RedisDatabases);
        ResultCode? refusal = way == CallWay.Registers ? ResultCode.UnsupportedInMode
            : isOld && Raft.Role == Role.Leader ? ResultCode.NeedsUpgrade
            : isOld || way != CallWay.Log || LeavesToOthers(stale: false, clock.Now) ? ResultCode.NotLeader
            : null;
        if (refusal is { } code)
        {
            _output.Replies.Add((id, CommandResult.Of(code)));
        }
        else
        {
            _reads.Gather(new WaitingReads.Read(id, Cap(deadline, clock.Now), default, null) { Commands = commands }, stale: false);
        }
    }
}
