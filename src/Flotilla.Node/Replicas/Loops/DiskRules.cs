using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Decides which requests a replica refuses because a disk is full or does not answer, and with which error. These rules are for the modes
/// in which writes go through the Raft log.
/// </summary>
internal static class DiskRules
{
    /// <summary>
    /// Why a shard accepts no more records here; null while it does. The followers' disks count too: a leader with free space would
    /// otherwise fill them, and a majority with full disks can't even store deletes.
    /// </summary>
    public static string? LackOfSpace(HostedReplica target, LoopServices services)
    {
        if (services.Host.NoWritesBecause is { } lackHere)
        {
            return lackHere;
        }

        if (target.Replica.Capacity.LowMajority is not [_, ..] low)
        {
            return null;
        }

        return $"the disks of {string.Join(" and ", low)} are nearly full, so that no majority of shard {target.Genesis.Shard} has space "
            + "for more records. Nothing was written. Free up space there, or delete records; writes resume automatically";
    }

    /// <summary>
    /// Whether another node is about to lead the shard, and will accept the records for which this one has no space. The gateway retries a
    /// write that gets <see cref="ResultCode.NoQuorum"/>, and so finds that leader.
    /// </summary>
    public static bool IsHandingOver(HostedReplica target, LoopServices services) =>
        services.Host.NoWritesBecause is not null
        && target.Replica is { Capacity.HasSpaceElsewhere: true, Raft.HasSpaceToCommit: true }
        && services.Host.HasWillingVoter(target.Genesis.Shard);

    /// <summary>
    /// Adapts an answer while this node makes no progress (a stall). If the request has timed out, or was refused because of load or
    /// space, the answer names the stall as the cause.
    /// </summary>
    public static Outcome DuringStall(in Outcome answer, string stall) => answer.Result.Code switch
    {
        ResultCode.Indeterminate => answer with { Detail = $"the write may still take effect, but {stall}" },
        ResultCode.NoQuorum => answer with { Detail = stall },
        ResultCode.Overloaded when answer.Result.Reason is Reason.Busy or Reason.NoSpaceHere =>
            answer with { Result = CommandResult.Of(ResultCode.NoQuorum), Detail = stall },
        _ => answer,
    };

    /// <summary>Why the log can't accept a write; null if it can.</summary>
    public static Outcome? RefusalOfWrite(HostedReplica target, in Command write, LoopServices services, Instant now)
    {
        var stall = services.Host.StalledBecause;
        var leads = target.Replica.Raft.Role == Role.Leader;
        if (stall is not null && (target.Replica.IsHeldUp || services.Wal.Hangs(now)))
        {
            // Once in the log, the write would be indeterminate. The gateway retries it until its deadline, and so finds the next leader.
            return Outcome.Of(leads ? ResultCode.NoQuorum : ResultCode.NotLeader, stall);
        }

        if (target.Replica.Capacity.DiskRefusal is { } refusal && (services.Host.IsFull || target.Replica.Capacity.MayGrow(write)))
        {
            // Overloaded goes to the client, while NoQuorum makes the gateway retry. A retry may succeed if another node is about to lead.
            // It may also succeed if the write needs no space after all, like an increment whose counter has yet to be read from the disk.
            var certainlyLacksSpace = services.Host.IsFull || target.Replica.Capacity.MayGrowWhateverIsOnDisk(write);
            var isRetryUseless = stall is null && certainlyLacksSpace && !IsHandingOver(target, services);
            if (leads && isRetryUseless)
            {
                return Outcome.Of(target.Replica.Capacity.FullDiskResult, refusal);
            }

            return Outcome.Of(leads ? ResultCode.NoQuorum : ResultCode.NotLeader, refusal);
        }

        if (!target.Replica.Raft.HasSpaceToCommit)
        {
            // The followers' disks are too full for any commit. Refuse at once, because waiting does not help.
            return Outcome.Of(
                target.Replica.Capacity.FullDiskResult,
                $"the disks of {string.Join(" and ", target.Replica.Raft.WithoutSpace)} are full, so that no majority of shard "
                    + $"{target.Genesis.Shard} can keep a write. Nothing was written. Free up space there; writes resume automatically");
        }

        return null;
    }

    /// <summary>
    /// Whether a follower refuses a linearizable read. It may have to store new entries or a new term first, and would wait for its disk.
    /// </summary>
    public static bool LeavesReadToLeader(HostedReplica target, LoopServices services, Instant now) =>
        target.Replica.Raft.Role != Role.Leader
        && (target.Replica.HasNoSpace || services.Wal.Hangs(now) || services.Host.StalledBecause is not null);
}
