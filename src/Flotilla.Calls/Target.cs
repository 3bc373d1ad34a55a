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

    /// <summary>To another node, which the client has told us not to ask: <see cref="Target.Leader"/>, or none if nobody leads.</summary>
    Elsewhere,
}

/// <summary>Where an attempt goes, as chosen from what is known at this moment.</summary>
/// <param name="Location">Which of the following counts.</param>
/// <param name="Route">The shard; null while none is known.</param>
/// <param name="Leader">Who is believed to lead it, or carries the call out as a voter; none if unknown.</param>
public readonly record struct Target(Location Location, IRoute? Route, NodeId Leader)
{
    /// <summary>The node to ask (<see cref="Location.There"/>): the leader, or another one that passes the call on.</summary>
    public NodeId Node { get; init; } = Leader;

    /// <summary>The node is not asked as the leader.</summary>
    public bool AnyReplica { get; init; }

    /// <summary>It is asked as a voter of the register epoch that runs: any of them carries out calls.</summary>
    public bool IsOpen { get; init; }

    /// <summary>What tells that something newer is known than this choice was made by. The shell's own: it is only carried here.</summary>
    public object? News { get; init; }

    /// <summary>The same for the routing table alone.</summary>
    public object? TableNews { get; init; }

    /// <summary>How long to wait for news after the attempt, in milliseconds; null for a pause that grows.</summary>
    public double? WaitMs { get; init; }

    /// <summary>How long to wait for its answer before another is asked, in milliseconds; null for as long as the call may take.</summary>
    public double? TimeoutMs { get; init; }

    /// <summary>For <see cref="Location.Nowhere"/>: in words, or null.</summary>
    public string? Why { get; init; }

    /// <summary>There is somebody to ask.</summary>
    public bool IsReachable => Location is Location.Here or Location.There;
}

/// <summary>Knows whom to ask.</summary>
public interface ITargets
{
    /// <summary>Chooses whom to ask.</summary>
    /// <param name="request">The call.</param>
    /// <param name="hint">Another node than the last one asked, which that one believes to lead; or none.</param>
    /// <param name="attempt">How many attempts there were before.</param>
    Target Choose(in ReplicaRequest request, NodeId hint, int attempt);
}
