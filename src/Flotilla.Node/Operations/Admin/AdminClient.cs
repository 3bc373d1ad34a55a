using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Sends administrative requests to the leader of one shard. <see cref="ShardFanOut"/> does so for many. Thread-safe.</summary>
internal sealed class AdminClient(ClusterState cluster, PeerCalls calls)
{
    /// <summary>How long a receiver has to answer one request.</summary>
    public static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(1);

    /// <summary>How long to retry a request that is refused for a reason that may be transient.</summary>
    public static readonly TimeSpan RefusalTimeout = TimeSpan.FromSeconds(2);

    /// <summary>Sends a request to the shard's leader, once. A call without a reply ends as <see cref="ChangeCode.NotLeader"/>.</summary>
    public async Task<AdminReply> CallLeaderAsync(ShardRoute route, AdminRequest request)
    {
        var leader = route.Leader.Leader;
        if (leader.IsNone)
        {
            return new AdminReply(ChangeCode.NotLeader, cluster.WithMissing("it has no leader at this moment", route));
        }

        var reply = await calls.CallAsync(leader, route.Shard, request, CallTimeout, leaderOf: route) switch
        {
            { Reply: { } answered } => answered,
            { TooOld: { } release } => request.RefusalForOldLeader(leader, release),
            { Outcome: ForwardOutcome.NotSent } => new AdminReply(ChangeCode.NotLeader, $"its leader {leader} can't be reached from here"),
            _ => new AdminReply(ChangeCode.NotLeader, $"its leader {leader} did not answer") { MayHaveRun = true },
        };
        return reply with { Called = leader };
    }

    /// <summary>
    /// Repeats a request to the shard's leader, whoever that is at the time, until the change is done or refused for good, or the deadline
    /// passes. If no leader gives a verdict, the reply's <see cref="AdminReply.MayHaveRun"/> covers all attempts.
    /// </summary>
    /// <param name="route">The shard.</param>
    /// <param name="request">The request.</param>
    /// <param name="deadline">The time of the last attempt.</param>
    /// <param name="isEnough">Returns true for a reply after which the caller does not want to wait any longer.</param>
    public async Task<AdminReply> FollowAsync(
        ShardRoute route, AdminRequest request, Instant deadline, Func<AdminReply, bool>? isEnough = null)
    {
        var knownLeader = route.Leader;
        var mayHaveBegun = false;
        Instant? refusedSince = null;

        // While there is no leader to ask, a change of the known leader ends the pause early.
        var lastReply = await Polling.UntilAsync(
            AttemptAsync,
            reply => IsFinal(reply) || isEnough?.Invoke(reply) == true,
            deadline,
            request.PollInterval,
            endsPause: reply => reply.Code == ChangeCode.NotLeader ? knownLeader.Superseded : Polling.NoNews);
        return lastReply.Code switch
        {
            ChangeCode.NotLeader => lastReply with
            {
                MayHaveRun = mayHaveBegun,
                Detail = lastReply.Detail ?? $"no leader of it could be asked; its voters are {string.Join(", ", route.Voters)}",
            },
            ChangeCode.NotReady => lastReply with { MayHaveRun = mayHaveBegun },
            _ => lastReply,
        };

        async Task<AdminReply> AttemptAsync()
        {
            knownLeader = route.Leader;
            var reply = await CallLeaderAsync(route, request);
            mayHaveBegun |= request.MayHaveBegun(reply);
            return reply;
        }

        // A refusal that may be transient becomes final once such refusals have lasted for RefusalTimeout.
        bool IsFinal(AdminReply reply)
        {
            switch (reply.Code)
            {
                case ChangeCode.UnderWay or ChangeCode.NotLeader or ChangeCode.NotReady:
                    refusedSince = null;
                    return false;
                case ChangeCode.Busy or ChangeCode.Unreachable or ChangeCode.WouldStop:
                    refusedSince ??= NodeClock.Now;
                    return NodeClock.Now.MsSince(refusedSince.Value) >= RefusalTimeout.TotalMilliseconds;
                default:
                    return true;
            }
        }
    }

    /// <summary>Like <see cref="FollowAsync"/>, but returns as soon as the change is under way.</summary>
    public Task<AdminReply> BeginAsync(ShardRoute route, AdminRequest request, Instant deadline) =>
        FollowAsync(route, request, deadline, static reply => reply.Code == ChangeCode.UnderWay);
}
