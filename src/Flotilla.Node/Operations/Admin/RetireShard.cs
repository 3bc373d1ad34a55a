using Flotilla.Node.Cluster;
using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>The command <c>remove-shard</c>: asks a shard's leader to move all its slots to other shards, and then to retire.</summary>
internal sealed record RetireShard : AdminRequest
{
    /// <summary>Begins the removal of a shard, which then continues by itself.</summary>
    public static async Task<ShardAnswer> RunAsync(ClusterState cluster, AdminClient client, ShardId shard, TimeSpan timeout)
    {
        if (cluster.Table.Of(shard) is not { } route)
        {
            return cluster.IsRetired(shard)
                ? new ShardAnswer(ChangeCode.Done, shard, "retired", default, $"shard {shard} is retired")
                : new ShardAnswer(ChangeCode.Unknown, shard, null, default, $"There is no shard {shard}.");
        }

        var reply = await client.BeginAsync(route, new RetireShard(), NodeClock.After(timeout));
        if (reply.IsAccepted)
        {
            return new ShardAnswer(ChangeCode.Done, shard, reply.Code == ChangeCode.Done ? "retired" : "leaving", default, reply.Detail);
        }

        var refusal = $"Shard {shard}: {reply.Detail ?? reply.Code.ToString()}.";
        return new ShardAnswer(reply.Code, shard, null, default, refusal) { IsInDoubt = reply.MayHaveRun };
    }

    /// <summary>The leader also replies <see cref="ChangeCode.NotReady"/> while its entry for the removal is uncommitted.</summary>
    public override bool MayHaveBegun(AdminReply reply) => reply.Code == ChangeCode.NotReady || base.MayHaveBegun(reply);

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
        replica.Ownership.State switch
        {
            ShardState.Retired => new(ChangeCode.Done, "it is retired"),
            ShardState.Leaving => new(ChangeCode.UnderWay, $"it is leaving, and still owns {replica.Ownership.Slots.Count} slots"),
            ShardState.Active when IsLastActiveShard(context) =>
                new(ChangeCode.Refused, "it is the last active shard, and its slots would have nowhere to go: add another first"),
            _ => Propose(replica),
        });

    private static bool IsLastActiveShard(AdminContext context) =>
        !context.Cluster.Table.Shards.Any(route => route.Shard != context.Shard && route.Facts.State == ShardState.Active);

    // Replies NotReady even after the proposal, so that the sender asks until the shard is leaving. A new leader may drop the entry, and
    // a shard in a leaderless mode must interrupt that mode before it can log the entry.
    private static AdminReply Propose(Replica replica)
    {
        if (!replica.Moves.Propose(new ShardLogEntry.SetState(ShardState.Leaving)))
        {
            return AdminReply.LeaderNotReady;
        }

        return replica.Ownership.Mode is ShardMode.Quorum or ShardMode.Async
            ? new(ChangeCode.NotReady, "its mode must be interrupted first, which in async needs every replica")
            : new(ChangeCode.NotReady, "the removal is not committed yet: try again");
    }
}
