using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The reply to an <see cref="AdminRequest"/>. A request that returns more than this has a derived record in its file.</summary>
/// <param name="Code">The state of the change.</param>
/// <param name="Detail">An explanation for people, in which "it" is the shard. No decision may depend on it.</param>
internal record AdminReply(ChangeCode Code, string? Detail = null)
{
    /// <summary>The receiver does not lead the shard, or has no replica of it. Nothing was changed.</summary>
    public static AdminReply NotLeader { get; } = new(ChangeCode.NotLeader);

    /// <summary>The leader accepts no proposals at the moment.</summary>
    public static AdminReply LeaderNotReady { get; } =
        new(ChangeCode.NotReady, "its leader is new, or is transferring leadership: try again");

    /// <summary>The replica's event loop did not execute the request in time, but may still do so.</summary>
    public static AdminReply LoopTimedOut { get; } =
        new(ChangeCode.NotLeader, "the node that led is stopping or stalled") { MayHaveRun = true };

    /// <summary>
    /// The request may have been executed, although <see cref="Code"/> is a failure: its reply was lost, or its event loop was too slow.
    /// The operator sees this as <see cref="ShardProgress.IsInDoubt"/>.
    /// </summary>
    public bool MayHaveRun { get; init; }

    /// <summary>The node that <see cref="AdminClient.CallLeaderAsync"/> has called.</summary>
    public NodeId Called { get; init; }

    /// <summary>Whether the change is done, or continues by itself.</summary>
    public bool IsAccepted => Code is ChangeCode.Done or ChangeCode.UnderWay;

    /// <summary>The reply as the operator sees it.</summary>
    public ShardProgress ToProgress(ShardId shard) => new(shard, Code, Detail) { IsInDoubt = MayHaveRun && !IsAccepted };
}
