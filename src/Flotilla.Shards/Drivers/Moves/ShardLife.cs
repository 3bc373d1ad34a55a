using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// Decides what a shard's leader should propose over the life of the shard. A joining shard takes the mode of the others, and becomes
/// active once it has its replicas. Slots move where the ring assigns them (<see cref="MovePlan"/>). A leaving shard retires once
/// it owns nothing. These are pure functions of the applied state and the leader's view of the cluster. A wrong view only costs time.
/// </summary>
public static class ShardLife
{
    /// <summary>The steps to propose now. None if there is nothing to do, or enough is under way.</summary>
    /// <param name="ownership">The applied state.</param>
    /// <param name="self">This shard.</param>
    /// <param name="view">The leader's view of which shard owns and should own each slot.</param>
    /// <param name="hasReplicas">Whether the shard has its replicas.</param>
    /// <param name="groupOf">As for <see cref="MovePlan.Next"/>.</param>
    /// <param name="limits">The limits of concurrent moves.</param>
    public static IReadOnlyList<ShardLogEntry> Next(
        Ownership ownership, ShardKey self, OwnershipView view, bool hasReplicas, Func<ShardId, GroupId?> groupOf, MoveLimits limits)
    {
        ArgumentNullException.ThrowIfNull(ownership);
        ArgumentNullException.ThrowIfNull(view);
        ArgumentNullException.ThrowIfNull(limits);
        limits = limits with { Overruled = view.Overruled(ownership.Slots) };
        return ownership.State switch
        {
            // Every shard adopts the newest version of the ring, also if it is created later. If the log can't hold the
            // step yet, it is proposed again.
            not ShardState.Retired when ownership.RingVersion < view.Ring.Version =>
                [new ShardLogEntry.SetRing(view.Ring.Version, ownership.IsPaused)],
            ShardState.Joining when !hasReplicas => [],

            // A joining shard takes the mode of the others before it becomes active, because a shard in mode sync or chain must not
            // move slots to a shard with a weaker mode.
            ShardState.Joining when ownership.Mode == ShardMode.Raft && ModeToTake(view) is { } mode && ownership.Allows(mode) =>
                [new ShardLogEntry.SetMode(mode)],
            ShardState.Joining => [new ShardLogEntry.SetState(ShardState.Active)],
            ShardState.Leaving when MustStayAsLastShard(self, view) => [new ShardLogEntry.SetState(ShardState.Active)],
            ShardState.Leaving when ownership.Slots.Count == 0 && ownership.IsSettled => [new ShardLogEntry.SetState(ShardState.Retired)],
            ShardState.Retired => [],

            // With two shards of the same number, neither moves slots, because other nodes could not tell them apart.
            _ when view.Doubled.Contains(self.Shard) => [],
            ShardState.Active when ownership.IsPaused =>
                MovePlan.Next(
                    ownership, self.Shard, new GroupId(self.Group), view.Ring, groupOf, limits with { Moves = 0 }),
            _ => MovePlan.Next(ownership, self.Shard, new GroupId(self.Group), view.Ring, groupOf, limits),
        };
    }

    /// <summary>
    /// Whether an active shard has all slots in place and no move under way. Then there is nothing to do until the ring changes.
    /// </summary>
    public static bool IsHome(Ownership ownership, ShardKey self, OwnershipView view)
    {
        ArgumentNullException.ThrowIfNull(ownership);
        ArgumentNullException.ThrowIfNull(view);
        return ownership is { State: ShardState.Active, IsSettled: true } && !view.Doubled.Contains(self.Shard)
            && ownership.Slots.Slots.Except(view.Overruled(ownership.Slots)).IsSubsetOf(view.Ring.SlotsOf(self.Shard));
    }

    /// <summary>
    /// Whether a shard has enough voters to receive slots, and no change of voters is under way. Enough is the intended number, or the
    /// most that any shard with slots has if that is less. So a move never lowers the number of copies, however long a node is down.
    /// </summary>
    /// <param name="configuration">The shard's committed configuration.</param>
    /// <param name="replication">The intended number of replicas.</param>
    /// <param name="view">The leader's view of the other shards.</param>
    /// <param name="isBound">Whether a node has said that it hosts one shard only. Such voters do not count. Null for none.</param>
    public static bool HasReplicas(Configuration configuration, int replication, OwnershipView view, Func<NodeId, bool>? isBound = null)
    {
        ArgumentNullException.ThrowIfNull(configuration);
        ArgumentNullException.ThrowIfNull(view);
        var mostVotersOfAnyShard = view.Shards.Where(static d => d.Slots.Count > 0)
            .Select(d => d.Voters.Count(voter => isBound?.Invoke(new NodeId(voter.Node)) != true))
            .DefaultIfEmpty(replication)
            .Max();
        return !configuration.IsJoint && configuration.Voters.Count >= Math.Min(replication, mostVotersOfAnyShard);
    }

    /// <summary>
    /// The slots that the ring assigns to a shard, which each of its replicas should know. None if two shards have this number.
    /// </summary>
    public static SlotSet DesiredSlotsOf(ShardId shard, OwnershipView view)
    {
        ArgumentNullException.ThrowIfNull(view);
        return view.Doubled.Contains(shard) ? SlotSet.Empty : view.Ring.SlotsOf(shard);
    }

    /// <summary>The groups that are retired for ever, so that moves to them need not be settled.</summary>
    public static IReadOnlyList<GroupId> Gone(OwnershipView view)
    {
        ArgumentNullException.ThrowIfNull(view);
        return [.. view.Shards.Where(static d => d.State == ShardState.Retired).Select(static d => new GroupId(d.Key.Group))];
    }

    /// <summary>
    /// The mode that a joining shard takes in place of raft: the mode that all active shards share. Null if there is none.
    /// </summary>
    public static ShardMode? ModeToTake(OwnershipView view)
    {
        ShardMode[] modes = [.. view.Shards.Where(static d => d.State == ShardState.Active).Select(static d => d.Mode).Distinct()];
        return modes.Length == 1 && modes[0] != ShardMode.Raft ? modes[0] : null;
    }

    /// <summary>Whether all active shards were asked to leave at once, and this shard has the lowest number of them.</summary>
    private static bool MustStayAsLastShard(ShardKey self, OwnershipView view) =>
        view.Ring.Shards.Count == 0
            && view.Shards.Where(static d => d.State is ShardState.Leaving or ShardState.Active)
                .Select(static d => d.Key).DefaultIfEmpty().Min() == self;
}
