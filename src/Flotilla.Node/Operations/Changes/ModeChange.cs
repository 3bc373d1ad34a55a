using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>Switches the mode of a shard, at the replica that leads. On its loop's thread.</summary>
internal static class ModeChange
{
    /// <summary>Asks the leader to switch the mode, and reports the progress.</summary>
    public static (ChangeReply Reply, string? Detail) Request(Replica replica, ShardMode mode, bool force, ClockReading clock)
    {
        if (!replica.Ownership.Allows(mode))
        {
            return (new ChangeReply(ChangeCode.Refused), QuotaChange.ForbidsMode(mode));
        }

        var name = ClusterState.NameOf(mode);
        var (state, phase, missing) = replica.Registers.SwitchMode(mode, force, clock);
        var who = string.Join(", ", missing);
        if (state == SwitchState.Done && WriteRefusal(replica, name, clock.Now) is { } why)
        {
            return (new ChangeReply(ChangeCode.UnderWay), why);
        }

        return state switch
        {
            SwitchState.Done => (new ChangeReply(ChangeCode.Done), mode switch
            {
                ShardMode.Raft or ShardMode.Quorum or ShardMode.Async => $"its mode is {name}",
                ShardMode.Chain => $"its mode is {name}: {string.Join(" → ", replica.Modes.Chain)}",
                _ => $"its mode is {name}; in sync: {string.Join(", ", replica.Modes.InSync)}",
            } + (missing.Count > 0 ? $"; {who} could not be read when the shard left async, so writes stored only there are lost" : "")),
            SwitchState.HeldUp when missing.Any(replica.Capacity.Memory.Overfull.Contains) => (
                new ChangeReply(ChangeCode.UnderWay),
                $"waiting for {who}, which has no memory for what was written elsewhere while it was partitioned; "
                + "until then it stays in async. Delete records, or start that node with more memory (--memory)"),
            SwitchState.HeldUp => (
                new ChangeReply(ChangeCode.UnderWay),
                $"waiting for {who}, which may hold writes that no other node has; until then it stays in async (--force does not wait)"),
            SwitchState.UnderWay when phase is EpochPhase.Closed => (new ChangeReply(ChangeCode.UnderWay), $"it switches to {name}"),
            SwitchState.UnderWay => (
                new ChangeReply(ChangeCode.UnderWay),
                $"it switches to {name}: {phase.ToString().ToLowerInvariant()}{(missing.Count > 0 ? $", without {who}" : "")}"),
            _ => (new ChangeReply(ChangeCode.NotReady), "its leader is new, or is transferring leadership: try again"),
        };
    }

    /// <summary>
    /// In the modes sync and chain: why the shard accepts no writes yet; null if it does. Only then is a switch done. A quiet leader
    /// has not asked its members for long, so it asks them now.
    /// </summary>
    private static string? WriteRefusal(Replica replica, string mode, Instant now)
    {
        if (replica.Modes.InSync.Count > 0 && replica.Raft.IsQuiet)
        {
            replica.Raft.BeginRound(now);
        }

        return replica.Modes.HeldUpBy(now) is { IsNone: false } silent
            ? $"its mode is {mode}, and writes are refused: {silent} does not answer, and must have every write. "
                + "Writes resume once it answers, or is taken out of the in-sync set (--heal-after)"
            : replica.Modes.IsInDoubt(now) ? $"its mode is {mode}, and its leader asks whether all replicas answer" : null;
    }
}
