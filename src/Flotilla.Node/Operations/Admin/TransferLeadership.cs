using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Asks a shard's leader to transfer its leadership.</summary>
/// <param name="Target">The voter that should lead; none for the most advanced one.</param>
internal sealed record TransferLeadership(NodeId Target) : AdminRequest
{
    /// <summary>Begins the transfer, and waits until this process hears of the new leader.</summary>
    public async Task<AdminReply> RunAsync(AdminClient client, ShardRoute route, Instant deadline)
    {
        var reply = await client.FollowAsync(route, this, deadline, MayBeTransferring);
        if (!MayBeTransferring(reply))
        {
            return reply;
        }

        var oldLeader = reply.Called;
        var isFirstCheck = true;
        var latest = await Polling.UntilAsync(
            CheckAsync, known => IsWanted(known.Leader), deadline, PollInterval.Every(500), endsPause: static known => known.Superseded);
        return IsWanted(latest.Leader)
            ? new AdminReply(ChangeCode.Done, $"{latest.Leader} leads")
            : new AdminReply(ChangeCode.UnderWay, reply.Detail);

        bool IsWanted(NodeId leader) => !leader.IsNone && (Target.IsNone ? leader != oldLeader : leader == Target);

        // If the old leader still leads after a pause, its transfer has timed out, so it is asked again.
        async Task<LeaderInfo> CheckAsync()
        {
            var oldLeaderStillLeads = route.Leader.Leader == oldLeader;
            if (!isFirstCheck && oldLeaderStillLeads && Target != oldLeader)
            {
                reply = await client.CallLeaderAsync(route, this);
            }

            isFirstCheck = false;
            return route.Leader;
        }
    }

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) =>
        context.ReplyOnLoopAsync((replica, clock) => Transfer(replica, context.Cluster.Self, clock));

    // If a reply is lost and no target is named, the next leader must not be asked: it would transfer its leadership too.
    private bool MayBeTransferring(AdminReply reply) => reply.Code == ChangeCode.UnderWay || (Target.IsNone && reply.MayHaveRun);

    private AdminReply Transfer(Replica replica, NodeId self, ClockReading clock)
    {
        if (Target == self)
        {
            return new(ChangeCode.Done, $"{Target} leads");
        }

        if (!Target.IsNone && !replica.Raft.Configuration.IsVoter(Target))
        {
            var voters = string.Join(", ", replica.Raft.Configuration.Voters);
            return new(ChangeCode.Refused, $"node {Target} has no vote in it, so it can't lead; the voters are {voters}");
        }

        // A leader accepts no proposals while it is new, or during a transfer that an earlier request has begun. Neither is a refusal.
        var hasBegun = replica.TransferLeadership(Target, clock);
        if (hasBegun || !replica.Raft.AcceptsProposals)
        {
            return new(ChangeCode.UnderWay, $"{self} is transferring leadership");
        }

        if (replica.Raft.ReplicasDiffer)
        {
            return new(ChangeCode.Refused, "its replicas differ, so only a voter with the leader's data can take over");
        }

        return new(
            ChangeCode.Refused,
            Target.IsNone ? "no other voter answers, so nobody else can lead it" : $"node {Target} does not answer, so it can't lead");
    }
}
