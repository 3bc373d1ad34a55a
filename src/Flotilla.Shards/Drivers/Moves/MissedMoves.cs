using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Ownership;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// Repairs a shard that has lost a majority of its nodes, and was recovered from a replica that lagged. Such a shard may not know how its
/// moves of slots to other shards have ended. The two cases are listed below. A slot's <em>epoch</em> counts how often the slot has moved,
/// so the shard with the highest epoch is its owner. From <see cref="Primitives.FormatLevel.SlotRepair"/> on,
/// <see cref="Recovery.SlotRepair"/> resolves both cases before the shard serves.
/// <para>These are pure functions. Use them only after the inconsistency has lasted for <see cref="TimeoutMs"/>, since any healthy move
/// briefly passes through the same states.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>Another shard has some of this shard's slots under a higher epoch.</b> An epoch rises only when the target of a move accepts
/// the slots from their owner. So the move has succeeded, and the target's data is the valid one. This shard gives the slots up.</item>
/// <item><b>Slots are frozen for a move, but the target says that the move is over.</b> So the lost nodes had already completed or
/// cancelled the move. If they completed it, another shard has the slots under a higher epoch, which is case 1. Otherwise the slots still
/// belong to this shard, which serves them again.</item>
/// </list>
/// </remarks>
public static class MissedMoves
{
    /// <summary>How long an inconsistency must last before it is repaired.</summary>
    public const double TimeoutMs = 10_000;

    /// <summary>Gives up the slots that other shards own; one step for each such shard.</summary>
    /// <param name="ownership">The applied state.</param>
    /// <param name="view">The leader's view of which shard owns each slot.</param>
    /// <param name="atRisk">Slots that stay, because their owner may be about to lose them in a recovery of its own.</param>
    public static IEnumerable<ShardLogEntry> Yield(Ownership ownership, OwnershipView view, SlotSet atRisk)
    {
        ArgumentNullException.ThrowIfNull(ownership);
        ArgumentNullException.ThrowIfNull(view);
        var lostSlotsByOwner = view.Overruled(ownership.Slots).Except(atRisk).Slots().GroupBy(slot => view.OwnerOf(slot)!.Key);
        return lostSlotsByOwner.Select(slots =>
        {
            var owner = slots.Key;
            return new ShardLogEntry.Yield(owner.Shard, new GroupId(owner.Group), view.Find(owner)!.Slots.Only(SlotSet.Of(slots)));
        });
    }

    /// <summary>Serves slots again whose move is over.</summary>
    /// <param name="ownership">The applied state.</param>
    /// <param name="view">The leader's view of which shard owns each slot. It must include all shards.</param>
    /// <param name="moves">The moves from here, as the leader sees them.</param>
    /// <param name="isCurrent">Whether the view of a shard is up to date. If not, that shard may own the slots unnoticed.</param>
    public static IEnumerable<ShardLogEntry> Unfreeze(
        Ownership ownership, OwnershipView view, IReadOnlyList<MoveStatus> moves, Func<ShardId, bool> isCurrent)
    {
        ArgumentNullException.ThrowIfNull(ownership);
        ArgumentNullException.ThrowIfNull(view);
        ArgumentNullException.ThrowIfNull(moves);
        // If another shard owns some of this shard's slots under a higher epoch, those must be given up first (case 1).
        if (!moves.Any(static move => move.FrozenMs >= TimeoutMs) || !view.Overruled(ownership.Slots).IsEmpty)
        {
            return [];
        }

        return moves
            .Where(move => move is { FrozenMs: >= TimeoutMs, TargetSays: TargetState.Over } && isCurrent(move.Target))
            .Select(static move => new ShardLogEntry.Unfreeze(move.Id.Begin));
    }
}
