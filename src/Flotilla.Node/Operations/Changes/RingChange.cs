using Flotilla.Primitives;
using Flotilla.Shards;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>
/// Executes an operator's change of the ring at a shard's leader: a new version, or a pause of moves. One shard with the new
/// version is enough, because the others adopt it. The pause is sent to each shard.
/// </summary>
internal static class RingChange
{
    /// <summary>Proposes the missing change, and reports the shard's status.</summary>
    /// <param name="replica">The shard's leader, on its thread.</param>
    /// <param name="key">The shard.</param>
    /// <param name="change">The operator's change.</param>
    /// <param name="view">The current and the desired owners of slots.</param>
    /// <param name="transfers">The progress of the shard's moves, to end a sentence with.</param>
    public static (ChangeReply Reply, string? Detail) Request(
        Replica replica, ShardKey key, ShardChange change, OwnershipView view, string transfers)
    {
        var ownership = replica.Ownership;
        if (change.Ring != 0 && change.Ring < ownership.RingVersion)
        {
            return (
                new ChangeReply(ChangeCode.Refused),
                $"its ring is of version {ownership.RingVersion}, and can't be downgraded");
        }

        if (replica.Raft.Level < FormatLevel.Ring)
        {
            return (
                new ChangeReply(ChangeCode.Refused),
                "its log is still in the format of earlier releases, which support only one ring version: finish the upgrade first, "
                    + "with flotilla upgrade finish");
        }

        var version = Math.Max(change.Ring, ownership.RingVersion);
        var isPaused = change.IsPaused ?? ownership.IsPaused;
        if ((version, isPaused) != (ownership.RingVersion, ownership.IsPaused))
        {
            return replica.Moves.Propose(new ShardLogEntry.SetRing(version, isPaused))
                ? (new ChangeReply(ChangeCode.UnderWay), "it is applying the change")
                : (new ChangeReply(ChangeCode.NotReady), "its leader is new, or is transferring leadership: try again");
        }

        // This node may not have heard of the new version yet.
        var leaving = ownership.Slots.Slots.Except(view.Ring.SlotsOf(key.Shard)).Count;
        var coming = view.ExpectedBy(key, ownership.Slots.Slots).Count;
        var (code, detail) = change.IsPaused == true ? (ChangeCode.Done, "it begins no moves")
            : view.Ring.Version >= version && leaving + coming == 0 ? (ChangeCode.Done, "it has its slots")
            : (
                ChangeCode.UnderWay,
                $"{leaving} slots are still to leave it, and {coming} to come{(isPaused ? "; moves are paused" : "")}{transfers}");
        return (new ChangeReply(code, Index: replica.LastApplied), detail);
    }
}
