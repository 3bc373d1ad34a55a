using Flotilla.Raft;
using Flotilla.Shards.State;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Hosting.Modes;

/// <summary>
/// A replica's view of the modes sync and chain. In both, a write is acknowledged only when every member of the <em>in-sync set</em> has
/// stored it. In chain, entries also travel from member to member instead of from the leader to each. This class tells which members are in
/// the set (<see cref="InSyncTracker"/>), which of them blocks writes, and their order in the chain (<see cref="ChainOrder"/>).
/// </summary>
public sealed class SyncModes : ReplicaPart
{
    internal SyncModes(ReplicaContext context)
        : base(context)
    {
        Tracker = new InSyncTracker(context.Options, context.Self);
    }

    /// <summary>
    /// The in-sync set, as applied here: the members that must hold a write before it is acknowledged, in addition to a
    /// majority. Empty except in sync and chain.
    /// </summary>
    public IReadOnlyList<NodeId> InSync => Ownership.NeedsAllInSync ? [.. Tracker.Members(Raft, Ownership, LastApplied)] : [];

    /// <summary>
    /// The order in which entries travel while this replica leads in mode chain, itself first (<see cref="ChainOrder"/>). Otherwise empty.
    /// </summary>
    public IReadOnlyList<NodeId> Chain => Leads && Ownership.Mode == ShardMode.Chain ? ChainOrder.Of(Context.Self, InSync) : [];

    /// <summary>The last entry that all members in sync hold, on the leader; null except in sync and chain.</summary>
    internal LogIndex? HeldByAll => Leads && Ownership.NeedsAllInSync ? Tracker.HeldByAll(Raft, Ownership, LastApplied) : null;

    internal InSyncTracker Tracker { get; }

    /// <summary>
    /// The node that blocks writes now, because it must hold them and does not answer (<see cref="InSyncTracker"/>). None
    /// if no node does, if it is not known yet, or if this replica does not lead.
    /// </summary>
    public NodeId HeldUpBy(Instant now) =>
        Leads && Ownership.NeedsAllInSync ? Tracker.HeldUpBy(Raft, Ownership, LastApplied, now) : default;

    /// <summary>
    /// On the leader in mode chain: the node that passes entries on to a member. None for the leader itself, and in other modes.
    /// </summary>
    public NodeId LinkTo(NodeId member) =>
        Leads && Ownership.Mode == ShardMode.Chain ? ChainOrder.BeforeOf(member, Context.Self, InSync) : default;

    /// <summary>This replica leads in sync or chain, and does not know yet whether all members in sync answer.</summary>
    public bool IsInDoubt(Instant now) =>
        Leads && Ownership.NeedsAllInSync && Tracker.IsInDoubt(Raft, Ownership, LastApplied, now);
}
