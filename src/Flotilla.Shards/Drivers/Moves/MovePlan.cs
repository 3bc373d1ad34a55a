using Flotilla.Raft;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Ownership;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// Decides which slot moves a shard's leader should begin and cancel, so that each slot gets to the shard that the hash ring assigns it to.
/// It is a pure function of the applied state and the leader's view of the cluster. An outdated view can delay moves or cause needless
/// ones, but loses no data.
/// </summary>
public static class MovePlan
{
    /// <summary>The steps to propose now. None if all slots are in place or enough moves are under way.</summary>
    /// <param name="ownership">The applied state.</param>
    /// <param name="self">This shard.</param>
    /// <param name="group">This shard's group.</param>
    /// <param name="ring">The ring of the active shards in this node's view, with or without this shard.</param>
    /// <param name="groupOf">The group of a shard. Null if the shard does not answer, or has two known groups; then no
    /// move to it begins.</param>
    /// <param name="limits">The limits of concurrent moves.</param>
    public static IReadOnlyList<ShardLogEntry> Next(
        Ownership ownership, ShardId self, GroupId group, Ring ring, Func<ShardId, GroupId?> groupOf, MoveLimits limits)
    {
        ArgumentNullException.ThrowIfNull(ownership);
        ArgumentNullException.ThrowIfNull(ring);
        ArgumentNullException.ThrowIfNull(groupOf);
        ArgumentNullException.ThrowIfNull(limits);
        var steps = new List<ShardLogEntry>();
        if (ring.Shards.Count == 0)
        {
            return steps; // Without an active shard nothing moves.
        }

        var movesUnderWay = 0;
        foreach (var move in ownership.Outgoing)
        {
            var isUnderWay = move.Phase is OutgoingPhase.Copying or OutgoingPhase.Frozen;
            movesUnderWay += isUnderWay ? 1 : 0;
            if (move.Phase == OutgoingPhase.Copying && !IsWanted(move, ring, limits))
            {
                steps.Add(new ShardLogEntry.Cancel(move.Begin));
            }
        }

        // Group the slots by the shard that should own them. Slots that are already moving, or that another shard owns by now, stay out.
        var byTarget = new SortedDictionary<ShardId, List<Slot>>();
        foreach (var slot in ownership.Slots.Slots.Except(ownership.Leaving).Except(limits.Overruled).Slots())
        {
            var target = ring.Owner(slot);
            if (target != self)
            {
                if (!byTarget.TryGetValue(target, out var slots))
                {
                    byTarget.Add(target, slots = []);
                }

                slots.Add(slot);
            }
        }

        foreach (var (target, slots) in byTarget)
        {
            // A target that has yet to learn that a move is over gets no new move until it has.
            var hasCancelledMove = ownership.Outgoing.Any(m => m.TargetShard == target && m.Phase == OutgoingPhase.Cancelled);
            var movesToTarget = ownership.Outgoing.Count(
                m => m.TargetShard == target && m.Phase is OutgoingPhase.Copying or OutgoingPhase.Frozen);
            if (movesUnderWay >= limits.Moves || movesToTarget >= limits.MovesPerTarget || hasCancelledMove)
            {
                continue;
            }

            if (groupOf(target) is not { } targetGroup || targetGroup == group)
            {
                continue;
            }

            var fitting = SlotsThatFit(slots, limits.FreeSpace(target), limits);
            if (!fitting.IsEmpty)
            {
                steps.Add(new ShardLogEntry.Begin(group, target, targetGroup, ownership.Slots.Only(fitting)));
                movesUnderWay++;
            }
        }

        return steps;
    }

    // The first slots that together fit into the target's free space. A slot that is too large by itself stays, and does not
    // block the others.
    private static SlotSet SlotsThatFit(List<Slot> slots, long freeBytes, MoveLimits limits)
    {
        var smallEnough = slots.FindAll(slot => limits.BytesOf(slot) <= freeBytes);
        var fitting = new List<Slot>();
        var takenBytes = 0L;
        foreach (var slot in smallEnough)
        {
            // Slots beyond the usual number may use only a fraction of the target's free space.
            var maxBytes = fitting.Count < limits.SlotsPerMove ? freeBytes : freeBytes * limits.ShareForMore;
            if (takenBytes + limits.BytesOf(slot) <= maxBytes)
            {
                fitting.Add(slot);
                takenBytes += limits.BytesOf(slot);
            }
        }

        var isWorthMoving = fitting.Count >= Math.Min(smallEnough.Count, limits.LeastSlots);
        return isWorthMoving ? SlotSet.Of(fitting) : SlotSet.Empty;
    }

    // Whether a move should go on. A move of the usual size is cancelled as soon as the ring assigns one of its slots elsewhere. A larger
    // move goes on while most of its slots still belong at its target; the other slots move again later. But a larger move is cancelled
    // when moves are paused, because the pause should take effect soon.
    private static bool IsWanted(OutgoingMove move, Ring ring, MoveLimits limits)
    {
        var slotsForTarget = move.Slots.Slots.Slots().Count(slot => ring.Owner(slot) == move.TargetShard);
        if (move.Slots.Count <= limits.SlotsPerMove)
        {
            return slotsForTarget == move.Slots.Count;
        }

        var areMovesAllowed = limits.Moves > 0;
        return areMovesAllowed && 2 * slotsForTarget > move.Slots.Count;
    }
}

/// <summary>Limits for the moves from a shard.</summary>
/// <param name="Moves">The most concurrent moves.</param>
/// <param name="MovesPerTarget">The most concurrent moves to one target.</param>
/// <param name="SlotsPerMove">The usual number of slots in a move. A move examines every record of the shard once, and freezes
/// its slots together.</param>
public sealed record MoveLimits(int Moves = 2, int MovesPerTarget = 1, int SlotsPerMove = 1024)
{
    /// <summary>Returns the free space of a target shard, in bytes.</summary>
    public Func<ShardId, long> FreeSpace { get; init; } = static _ => long.MaxValue;

    /// <summary>
    /// A move takes more than <see cref="SlotsPerMove"/> slots as long as all of them fit into this fraction of the target's free space.
    /// Other sources see the same free space, and moves that overfill the target together would all be cancelled. Default 0.
    /// </summary>
    public double ShareForMore { get; init; }

    /// <summary>The bytes that a slot needs at the target. At least 1, so that a full target gets no slots.</summary>
    public Func<Slot, long> BytesOf { get; init; } = static _ => 1;

    /// <summary>
    /// Slots that must not move from here, because another shard has them under a higher epoch (<see cref="OwnershipView.Overruled"/>).
    /// A third shard would get them with old records, under the same epoch as the owner.
    /// </summary>
    public SlotSet Overruled { get; init; } = SlotSet.Empty;

    /// <summary>The smallest move worth its cost. If lack of memory allows only fewer slots, the move waits.</summary>
    public int LeastSlots => Math.Max(1, SlotsPerMove / 16);
}
