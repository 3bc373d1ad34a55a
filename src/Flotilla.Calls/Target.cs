using Flotilla.Raft;

namespace Flotilla.Calls;

/// <summary>Where an attempt goes.</summary>
public enum Location : byte
{
    /// <summary>Nowhere at this moment: the shard or its leader is not known, or can't be reached.</summary>
    Nowhere,

    /// <summary>The replica on this node.</summary>
    Here,

    /// <summary>Another node.</summary>
    There,

    /// <summary>Another node, but the client has disabled forwarding: <see cref="Target.Leader"/>, or none if there is no leader.</summary>
    Elsewhere,
}

/// <summary>Where an attempt goes, as chosen from the current routing information.</summary>
/// <param name="Location">The kind of destination, which determines which other members apply.</param>
/// <param name="Route">The shard; null while none is known.</param>
/// <param name="Leader">The shard's presumed leader or, in a leaderless mode, the voter that executes the call; none if unknown.</param>
public readonly record struct Target(Location Location, IRoute? Route, NodeId Leader)
{
    /// <summary>The node to ask (<see cref="Location.There"/>): the leader, or another one that passes the call on.</summary>
    public NodeId Node { get; init; } = Leader;

    /// <summary>The node is not asked as the leader.</summary>
    public bool AnyReplica { get; init; }

    /// <summary>
    /// The shard is in a leaderless mode (quorum or async), so the node is asked as one of the voters, any of which executes calls.
    /// </summary>
    public bool IsOpen { get; init; }

    /// <summary>A change notification that signals newer routing information than this choice used. Only the host interprets it.</summary>
    public object? News { get; init; }

    /// <summary>A change notification for the routing table alone, which ignores changes of the shard's leader.</summary>
    public object? TableNews { get; init; }

    /// <summary>How long to wait for a routing change after the attempt, in milliseconds; null for exponential backoff.</summary>
    public double? WaitMs { get; init; }

    /// <summary>How long to wait for the node's answer before another is tried, in milliseconds; null for the call's deadline.</summary>
    public double? TimeoutMs { get; init; }

    /// <summary>For <see cref="Location.Nowhere"/>: a message that says why there is no target, or null.</summary>
    public string? Why { get; init; }

    /// <summary>The attempt can be sent, either to the local replica or to another node.</summary>
    public bool IsReachable => Location is Location.Here or Location.There;
}

/// <summary>Chooses where the attempts of calls are sent.</summary>
public interface ITargets
{
    /// <summary>Chooses the target of an attempt.</summary>
    /// <param name="request">The call.</param>
    /// <param name="hint">The leader that the last node named in its reply, if that is another node; or none.</param>
    /// <param name="attempt">The number of earlier attempts.</param>
    Target Choose(in ReplicaRequest request, NodeId hint, int attempt);
}
