using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Changes;

/// <summary>Sends one request for a change, and waits a short time for its answer. Thread-safe.</summary>
/// <param name="cluster">The cluster as this process knows it.</param>
/// <param name="transport">The streams to the nodes.</param>
/// <param name="here">Executes changes at replicas of this process; null for a router.</param>
internal sealed class ChangeSender(ClusterState cluster, PeerTransport transport, ChangeServer? here)
{
    private static readonly TimeSpan ResponseTimeout = TimeSpan.FromSeconds(1);

    /// <summary>Asks another node, whether it leads or not. Null without an answer.</summary>
    public async Task<ChangeReply?> QueryNodeAsync(ShardRoute route, NodeId node, ShardChange change)
    {
        if (transport.LinkOf(node)?.Session is not { } session)
        {
            return null;
        }

        var call = new AwaitedReply(route, anyReplica: true, NodeClock.Now.PlusMs(ResponseTimeout.TotalMilliseconds));
        var (outcome, answered) =
            await session.ForwardAsync(call, CallRequest.ChangeOf(0, route.Shard, (int)ResponseTimeout.TotalMilliseconds, change));
        return outcome == ForwardOutcome.Answered ? answered.Change : null;
    }

    /// <summary>Asks the shard's leader, once.</summary>
    public async Task<(ChangeResponse Response, string? Detail)> RequestAsync(ShardRoute route, ShardChange change)
    {
        var leader = route.Leader.Leader;
        if (leader == cluster.Self && here is not null && route.Hosted is { } local)
        {
            var (reply, words) = await here.RequestAsync(local, change, ResponseTimeout);
            return (
                new ChangeResponse(reply.Code, reply.Incarnation, reply.Index, leader, reply.AccessVersion)
                {
                    IsUnclear = reply.Code == ChangeCode.NotLeader && words is not null,
                },
                words);
        }

        if (transport.LinkOf(leader)?.Session is not { } session)
        {
            return (
                new ChangeResponse(ChangeCode.NotLeader),
                leader.IsNone
                    ? cluster.WithMissing("it has no leader at this moment", route)
                    : $"its leader {leader} can't be reached from here");
        }

        if (change.Kind == ChangeKind.RaiseLevel && !session.Remote.Release.Reads(change.Level))
        {
            // The leader's release may not even know this request.
            return (
                new ChangeResponse(ChangeCode.Unreachable),
                $"its leader {leader} {session.Remote.Release.RefusalAt(change.Level)}");
        }

        if (change.Kind == ChangeKind.SetRing && !session.Remote.Release.Reads(FormatLevel.Ring))
        {
            return (
                new ChangeResponse(ChangeCode.Refused),
                $"its leader {leader} runs release {session.Remote.Release.Name}, "
                + "which supports only one ring version: finish the upgrade first (flotilla upgrade)");
        }

        if (change.Kind is ChangeKind.SetAccess or ChangeKind.ConfirmAccess && !session.Remote.Release.Reads(FormatLevel.Access))
        {
            return (
                new ChangeResponse(ChangeCode.NeedsUpgrade),
                $"its leader {leader} runs release {session.Remote.Release.Name}, "
                + "which does not support users: finish the upgrade first (flotilla upgrade)");
        }

        if (change.Kind == ChangeKind.RenewVersions && !session.Remote.Release.Reads(FormatLevel.Renewal))
        {
            return (new ChangeResponse(ChangeCode.NeedsUpgrade), $"its leader {leader} runs release {session.Remote.Release.Name}");
        }

        var call = new AwaitedReply(route, anyReplica: false, NodeClock.Now.PlusMs(ResponseTimeout.TotalMilliseconds));
        var request = CallRequest.ChangeOf(0, route.Shard, (int)ResponseTimeout.TotalMilliseconds, change);
        var (outcome, answered) = await session.ForwardAsync(call, request);
        return outcome == ForwardOutcome.Answered && answered.Change is { } said
            ? (
                new ChangeResponse(said.Code, said.Incarnation, said.Index, leader, said.AccessVersion)
                {
                    IsUnclear = said.Code == ChangeCode.NotLeader && answered.Detail is not null,
                },
                answered.Detail)
            : (
                new ChangeResponse(ChangeCode.NotLeader, Leader: leader) { IsUnclear = outcome != ForwardOutcome.NotSent },
                outcome == ForwardOutcome.Answered ? null : $"its leader {leader} did not answer");
    }
}

/// <summary>The answer of a leader, and its name.</summary>
internal sealed record ChangeResponse(
    ChangeCode Code, Incarnation Incarnation = default, LogIndex Index = default, NodeId Leader = default, ulong AccessVersion = 0)
{
    /// <summary>The request was sent, and may have been executed, although the answer says otherwise or is missing.</summary>
    public bool IsUnclear { get; init; }

    /// <inheritdoc cref="ShardProgress.IsInDoubt"/>
    public bool IsInDoubt => IsUnclear && Code is not (ChangeCode.Done or ChangeCode.UnderWay);

    /// <summary>See <see cref="ShardProgress.Plan"/>.</summary>
    public string? Plan { get; init; }
}
