using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Cluster;

/// <summary>The leader of a shard, as far as known: an immutable snapshot.</summary>
/// <param name="Term">The highest term heard of.</param>
/// <param name="Leader">Its leader; none while unknown.</param>
internal sealed record LeaderInfo(Term Term, NodeId Leader)
{
    private readonly TaskCompletionSource _superseded = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Completes when there is newer information.</summary>
    public Task Superseded => _superseded.Task;

    /// <summary>Wakes everything that waits for news.</summary>
    public void Supersede() => _superseded.TrySetResult();
}

/// <summary>The contents of a shard's newest descriptor (the summary that its leader gossips): an immutable snapshot.</summary>
/// <param name="State">Joining, active, leaving or retired.</param>
/// <param name="Mode">Its replication mode.</param>
/// <param name="Version">The descriptor's version.</param>
/// <param name="Slots">The slots that it owns.</param>
/// <param name="Moves">Its moves, as its leader last published them.</param>
internal sealed record ShardFacts(
    ShardState State, ShardMode Mode, DescriptorVersion Version, SlotSet Slots, IReadOnlyList<MoveSummary> Moves)
{
    /// <summary>The version of the ring that the shard uses, and whether its moves are paused.</summary>
    public (int Version, bool IsPaused) Ring { get; init; } = (Flotilla.Topology.Ring.First, false);

    /// <summary>The progress of the transfers that the shard's leader is sending.</summary>
    public IReadOnlyList<TransferProgress> Transfers { get; init; } = [];

    /// <summary>The in-sync set; null for all voters.</summary>
    public IReadOnlyList<NodeId>? InSync { get; init; }

    /// <summary>
    /// The slots that the shard claims although another shard has a newer claim (a higher slot epoch). A shard that was recovered from a
    /// lagging replica does not know that these slots have moved.
    /// </summary>
    public SlotSet Overruled { get; init; } = SlotSet.Empty;

    /// <summary>
    /// The voters of the open register epoch: a period in mode quorum or async, in which writes bypass the log. Otherwise empty.
    /// </summary>
    public IReadOnlyList<NodeId> EpochVoters { get; init; } = [];

    /// <summary>A register epoch is open: any of its voters executes requests, and the log executes none.</summary>
    public bool IsOpen => EpochVoters.Count > 0;
}

/// <summary>
/// One shard as the gateway sees it: its slots, members and leader. Updates from all sources are merged, leaders by term and members by the
/// index of the committed configuration, so they may arrive in any order. Thread-safe.
/// </summary>
internal sealed class ShardRoute : IRoute
{
    private LeaderInfo _leader = new(default, default);
    private ShardMembers _members;
    private ShardFacts _facts;
    private ILocalReplica? _local;
    private volatile bool _isOverdue;

    /// <summary>Creates the route of a shard whose leader is not known yet.</summary>
    public ShardRoute(ShardId shard, GroupId group, ShardMembers members, SlotSet slots, ILocalReplica? local)
    {
        Shard = shard;
        Group = group;
        _facts = new ShardFacts(ShardState.Active, ShardMode.Raft, default, slots, []);
        _members = members;
        _local = local;
    }

    /// <summary>The shard.</summary>
    public ShardId Shard { get; }

    /// <summary>The first of the shard's initial voters, which is the preferred leader as long as it is a voter; none if unknown.</summary>
    public NodeId First { get; init; }

    /// <summary>The shard's Raft group.</summary>
    public GroupId Group { get; }

    /// <summary>The shard's members according to the newest known committed configuration.</summary>
    public ShardMembers Members => Volatile.Read(ref _members);

    /// <summary>The shard's voters.</summary>
    public IReadOnlyList<NodeId> Voters => Members.Voters;

    /// <summary>The contents of the shard's newest descriptor.</summary>
    public ShardFacts Facts
    {
        get => Volatile.Read(ref _facts);
        set => Volatile.Write(ref _facts, value);
    }

    /// <summary>The last replica that answered a watch has said that the shard can't write the expiry of its records.</summary>
    public bool IsOverdue
    {
        get => _isOverdue;
        set => _isOverdue = value;
    }

    /// <summary>The slots that the shard owns.</summary>
    public SlotSet Slots => Facts.Slots;

    /// <summary>The replica on this node, or null. A replica that was removed from the shard stays for a while.</summary>
    public ILocalReplica? Local => Volatile.Read(ref _local);

    /// <summary>
    /// The replica on this node may serve reads, which only voters may. A learner may be far behind, and a removed replica stays behind.
    /// </summary>
    public bool ReadsHere => Local is { Status: { Admitted: true, Standing: Standing.Voter } };

    /// <inheritdoc/>
    public bool IsCatchingUpHere => Local is { Status.IsCatchingUp: true };

    /// <summary>The shard's leader, as far as known.</summary>
    public LeaderInfo Leader => Volatile.Read(ref _leader);

    (NodeId Node, object? News) IRoute.Leader
    {
        get
        {
            var known = Leader;
            return (known.Leader, known.Superseded);
        }
    }

    ShardMode IRoute.Mode => Facts.Mode;

    IReadOnlyList<NodeId>? IRoute.InSync => Facts.InSync;

    IReadOnlyList<NodeId> IRoute.EpochVoters => Facts.EpochVoters;

    bool IRoute.IsHere => Local is not null;

    IReadOnlyList<NodeId> IRoute.Awaited =>
        Local?.Status is { Admitted: false, MembershipIsTaken: false, Awaited: { } awaited } ? awaited : [];

    /// <summary>
    /// Merges what a replica knows about the leader. A higher term wins. Within a term a known leader beats none, except that
    /// <paramref name="source"/> may say that it no longer leads. Only the local replica may say that this node leads. Returns true
    /// if something changed.
    /// </summary>
    public bool Merge(Term term, NodeId leader, NodeId source, NodeId self)
    {
        if (leader == self && source != self)
        {
            leader = default;
        }

        while (true)
        {
            var seen = Leader;
            var learnsLeader = seen.Leader.IsNone && !leader.IsNone;
            var leaderResigns = !seen.Leader.IsNone && seen.Leader == source && leader.IsNone;
            var isNewer = term > seen.Term || (term == seen.Term && (learnsLeader || leaderResigns));
            if (!isNewer)
            {
                return false;
            }

            if (Interlocked.CompareExchange(ref _leader, new LeaderInfo(term, leader), seen) == seen)
            {
                seen.Supersede();
                return true;
            }
        }
    }

    /// <summary>Merges a committed configuration. Returns true if it is newer than the known one.</summary>
    public bool Merge(ShardMembers members)
    {
        while (true)
        {
            var seen = Members;
            if (!members.IsNewerThan(seen) || members.Voters.Count == 0)
            {
                return false;
            }

            if (Interlocked.CompareExchange(ref _members, members, seen) == seen)
            {
                return true;
            }
        }
    }

    /// <summary>This node starts or stops hosting a replica.</summary>
    public void Host(ILocalReplica? local) => Volatile.Write(ref _local, local);

    /// <summary>
    /// Wakes the requests that wait for news of this route, although the leader is unchanged; for example, when it is connected again.
    /// </summary>
    public void WakeWaiters()
    {
        var seen = Leader;
        if (Interlocked.CompareExchange(ref _leader, new LeaderInfo(seen.Term, seen.Leader), seen) == seen)
        {
            seen.Supersede();
        }
    }
}
