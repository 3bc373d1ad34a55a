using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State.Moves;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// A target reports the outcome of a move only when its log has committed it (hazard 38), and a source serves no linearizable read of
/// a slot that its log has frozen (hazard 41). Clients would notice either only in rare schedules.
/// </summary>
public sealed class LogsDecideMoves(LogMeaning meaning) : Invariant
{
    /// <summary>A message about a move leaves its node.</summary>
    public void Sending(HostedReplica hosted, MoveMessage message)
    {
        if (message is MoveMessage.Answer { State: TargetState.Accepted or TargetState.Aborted } answer
            && meaning.Of(hosted.Genesis.Shard).Ownership.Incoming.Any(move => move.Id == answer.Id && move.IsUndecided))
        {
            throw Broken($"{hosted.Name} reports move {answer.Id} as {answer.State}, which its committed log has not decided");
        }
    }

    /// <summary>A linearizable read arrives. Call the result if the read is served.</summary>
    public Action Arrived(HostedReplica hosted, Slot slot)
    {
        var move = FrozenBy(hosted, slot);
        return () =>
        {
            if (move is not null && move == FrozenBy(hosted, slot) && hosted.Replica.Ownership.Mode != ShardMode.Async)
            {
                throw Broken($"{hosted.Name} serves a read of slot {slot}, which was frozen all the while");
            }
        };
    }

    private LogIndex? FrozenBy(HostedReplica hosted, Slot slot) => meaning.Of(hosted.Genesis.Shard).Ownership.Outgoing
        .FirstOrDefault(move => move.Phase == OutgoingPhase.Frozen && move.Slots.Slots.Contains(slot))?.Begin;
}
