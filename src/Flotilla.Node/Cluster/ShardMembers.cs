using System.Collections.Immutable;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Cluster;

/// <summary>The members of a shard according to one committed configuration.</summary>
/// <param name="Index">The index of the configuration's log entry; 0 for the initial members.</param>
/// <param name="Voters">The voters; in a joint configuration, the new voters. Empty if unknown.</param>
/// <param name="Learners">The members without a vote.</param>
/// <param name="Removed">The members that were removed on purpose.</param>
internal sealed record ShardMembers(
    LogIndex Index,
    IReadOnlyList<NodeId> Voters,
    IReadOnlyList<NodeId> Learners,
    IReadOnlyList<RemovedMember> Removed)
{
    /// <summary>The format level of the shard's log.</summary>
    public int Level { get; init; } = FormatLevel.First;

    /// <summary>The term of a committed entry at which the configuration was in force; zero if unknown.</summary>
    public Term Term { get; init; }

    /// <summary>The members of a swap under way: the learner that is being filled, and the voter that it replaces.</summary>
    public IReadOnlyList<NodeId> Moving { get; init; } = [];

    /// <summary>The voters that wait for a successor, since an operator removes them.</summary>
    public IReadOnlyList<NodeId> Drained { get; init; } = [];

    /// <summary>The first members of a shard.</summary>
    public static ShardMembers First(IReadOnlyList<NodeId> voters) => new(default, voters, [], []);

    /// <summary>The members of a committed configuration.</summary>
    public static ShardMembers Of(LogIndex index, Configuration configuration) =>
        new(index, configuration.Voters, configuration.Learners, configuration.Removed)
        {
            Level = configuration.Level,
            Moving = [.. configuration.Members.Where(static m => m.IsMoving && m.Suffrage != Suffrage.Outgoing).Select(static m => m.Id)],
            Drained = [.. configuration.Members.Where(static m => m.IsDrained).Select(static m => m.Id)],
        };

    /// <summary>The members in a descriptor.</summary>
    public static ShardMembers Of(ShardDescriptor descriptor) => new(
        new LogIndex(descriptor.ConfigurationIndex), Nodes(descriptor.Voters), Nodes(descriptor.Learners),
        [.. descriptor.Former.Select(static member => new RemovedMember(new NodeId(member.Node), new Incarnation(member.Incarnation)))])
    {
        Level = descriptor.FormatLevel,
        Term = new Term(descriptor.Version.Term),
        Moving = [.. descriptor.Moving.Select(static node => new NodeId(node))],
        Drained = [.. descriptor.Drained.Select(static node => new NodeId(node))],
    };

    /// <summary>
    /// Whether this configuration is newer than another. Usually the higher log index is newer. But a forced recovery of the shard may
    /// truncate its log, so a configuration from after a recovery is newer than any from before. The terms show such a recovery.
    /// </summary>
    public bool IsNewerThan(ShardMembers other)
    {
        if (Raft.Raft.RecoveredAtMs(other.Term, Term) is not null)
        {
            return true; // This configuration is from after a recovery, and the other one from before.
        }

        var isOtherAfterRecovery = Raft.Raft.RecoveredAtMs(Term, other.Term) is not null;
        return !isOtherAfterRecovery && Index > other.Index;
    }

    /// <summary>The node is a voter or a learner.</summary>
    public bool Contains(NodeId node) => Voters.Contains(node) || Learners.Contains(node);

    private static NodeId[] Nodes(ImmutableArray<ShardMember> members) => [.. members.Select(static m => new NodeId(m.Node))];
}
