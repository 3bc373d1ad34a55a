using Flotilla.Calls;
using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Serves requests that other nodes forwarded. It uses the local replica, or forwards the request to the leader within the hop
/// limit, because the sender may not reach the leader. It never waits or retries; the gateway that the client asked does that,
/// because only it knows the deadline.
/// </summary>
internal sealed class RequestServer(ClusterState cluster, PeerTransport transport, WatchServer watches)
{
    /// <summary>Serves one request. The loop wakes when all requests of the frame are served (<see cref="IPeerEvents.OnAll"/>).</summary>
    public void Serve(PeerSession session, in CallRequest request)
    {
        if (cluster.Table.OfAny(request.Shard) is not { } route)
        {
            Refuse(session, request, ResultCode.NotLeader, default, $"node {cluster.Self} knows no shard {request.Shard}");
            return;
        }

        var leader = route.Leader.Leader;
        if (request.Watch is { } watch)
        {
            _ = WatchAsync(session, route, request, watch);
        }
        else if (LocalReplicaFor(route, leader, in request) is { } local)
        {
            var call = new ForwardedAttempt(RequestOf(in request), request.Id, session, route, cluster);
            var posted = local.Loop.TrySubmit(local, call, more: true);
            if (posted == Posted.Full)
            {
                call.Fail(Outcome.OfFullQueue(new Reason.Busy(BusyCause.Queue).Text));
            }
            else if (posted != Posted.Taken)
            {
                // If the loop has ended, another node leads or will lead. The sender finds it.
                call.Fail(ResultCode.NotLeader);
            }
        }
        else if (SessionForRelay(session, leader, request.Hops) is { } leaderSession)
        {
            _ = RelayAsync(session, leaderSession, route, request);
        }
        else
        {
            Refuse(session, request, ResultCode.NotLeader, leader, null);
        }
    }

    private static ReplicaRequest RequestOf(in CallRequest request) =>
        new(request.Kind == CallKind.Get ? Command.Get(request.Key) with { IsNoTouch = request.IsNoTouch } : request.Command,
            request.Shard, request.Stale, Forward: true, NodeClock.Now.PlusMs(request.TimeoutMs))
        {
            Page = request.Kind == CallKind.Scan ? request.Scan : null,
        };

    /// <summary>The session to the leader; null if there is none, the hop limit is reached, or the request would go in a circle.</summary>
    private PeerSession? SessionForRelay(PeerSession sender, NodeId leader, int hops)
    {
        var mayRelay = hops + 1 < Attempts.HopLimit && leader != cluster.Self && leader != sender.Remote.Node;
        return mayRelay ? transport.LinkOf(leader)?.Session : null;
    }

    /// <summary>The local replica if it may serve the request; otherwise null.</summary>
    private HostedReplica? LocalReplicaFor(ShardRoute route, NodeId leader, in CallRequest request)
    {
        if (leader == cluster.Self || IsForRegisters(route, request))
        {
            return route.Hosted;
        }

        if (request.IsWrite || request.Command.Kind == CommandKind.RedisWait)
        {
            return null; // Only the leader serves writes and blocking commands.
        }

        return request.Stale ? route.Serving : route.CaughtUp;
    }

    /// <summary>
    /// Whether a request is for the modes quorum and async, which keep each key in a replicated register instead of the log. Such a
    /// request is not forwarded: any voter executes it, or answers why it can't.
    /// </summary>
    private bool IsForRegisters(ShardRoute route, in CallRequest request) =>
        request.Command.WriteIdentity is WriteIdentity.ByRegister or WriteIdentity.NameWanted or WriteIdentity.SameWrite
            || route.Facts.EpochVoters.Contains(cluster.Self);

    /// <summary>Forwards a request and returns the answer to its sender. Never throws, so it needs no awaiter.</summary>
    private async Task RelayAsync(PeerSession session, PeerSession leaderSession, ShardRoute route, CallRequest request)
    {
        var outcome = await Attempts.RemoteAsync(
            leaderSession.StreamOf(route.Shard), route, RequestOf(in request), request.Hops + 1, anyReplica: false);
        session.Reply(
            new CallReply(
                request.Id, outcome.Result, outcome.Page, outcome.Leader, cluster.HttpOf(outcome.Leader), outcome.Detail)
            {
                Mode = outcome.Mode,
            });
    }

    /// <summary>Sends events to a watch at another node. Never throws, so it needs no awaiter.</summary>
    private async Task WatchAsync(PeerSession session, ShardRoute route, CallRequest request, WatchPull watch)
    {
        watches.NoteWatched(watch.WatchedFilters);

        // A learner may be far behind. Its answer says so.
        var reply = cluster.ReplicaOf(watch.Group == default ? route.Group : watch.Group) is HostedReplica local
            ? await watches.AnswerAsync(route, local, watch, request.TimeoutMs, CancellationToken.None)
            : WatchReply.Of(PullCode.NotServed);
        session.Reply(new CallReply(request.Id, default, null, route.Leader.Leader, null, null) { Watch = reply });
    }

    private void Refuse(PeerSession session, in CallRequest request, ResultCode code, NodeId leader, string? detail)
    {
        var page = request.Kind == CallKind.Scan ? new ScanPage(code, [], More: false) : null;
        session.Reply(new CallReply(request.Id, CommandResult.Of(code), page, leader, cluster.HttpOf(leader), detail));
    }
}
