using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Testing;

/// <summary>Fake replicas behind a network whose faults the test chooses.</summary>
public interface IFakeReplicas : ITargets
{
    /// <summary>Makes one attempt, and passes its outcome to <paramref name="answer"/>, perhaps at once.</summary>
    void Request(in Target target, in ReplicaRequest request, Action<Outcome> answer);
}

/// <summary>The outcome of one attempt.</summary>
public enum Fate
{
    /// <summary>The shard applies and answers it.</summary>
    Answered,

    /// <summary>The attempt was never sent, and the gateway knows that.</summary>
    NotSent,

    /// <summary>The request is lost: never applied, no answer.</summary>
    Lost,

    /// <summary>The shard applies it, and the answer is lost.</summary>
    AnswerLost,

    /// <summary>There is no answer. <see cref="FakeShards.DeliverLate"/> applies it.</summary>
    Late,

    /// <summary>The shard applies it, and answers at <see cref="FakeShards.ReleaseHeld"/>.</summary>
    Held,
}

/// <summary>A fake shard as a gateway knows it.</summary>
public sealed class FakeRoute(ShardId shard, params IReadOnlyList<NodeId> voters) : IRoute
{
    /// <inheritdoc/>
    public ShardId Shard => shard;

    /// <inheritdoc/>
    public GroupId Group => new((ulong)shard.Value);

    /// <inheritdoc/>
    public (NodeId Node, object? News) Leader => default;

    /// <inheritdoc/>
    public IReadOnlyList<NodeId> Voters => voters;

    /// <inheritdoc/>
    public ShardMode Mode => ShardMode.Raft;

    /// <inheritdoc/>
    public IReadOnlyList<NodeId>? InSync => null;

    /// <inheritdoc/>
    public IReadOnlyList<NodeId> EpochVoters { get; set; } = [];

    /// <inheritdoc/>
    public bool IsHere => false;

    /// <inheritdoc/>
    public bool ReadsHere => false;

    /// <inheritdoc/>
    public IReadOnlyList<NodeId> Awaited => [];
}
