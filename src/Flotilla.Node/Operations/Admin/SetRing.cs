using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Asks a shard's leader to use a new version of the ring (the rule that assigns slots to shards), or to pause or resume its moves of
/// slots. One shard with the new version is enough, because the others adopt it. A pause must be sent to each shard.
/// </summary>
/// <param name="Version">The version of the ring; null to keep the present one.</param>
/// <param name="IsPaused">Whether the shard should stop beginning moves; null to leave that as it is.</param>
internal sealed record SetRing(int? Version, bool? IsPaused) : AdminRequest
{
    /// <summary>Makes the change in one shard, and waits until that shard has its slots.</summary>
    public async Task<AdminReply> RunAsync(AdminClient client, ShardRoute route, Instant deadline)
    {
        // First apply the change, and then wait for the slots with requests that leave the pause alone. Otherwise these requests would
        // undo a pause that another operator sets meanwhile.
        var reply = await client.FollowAsync(route, this, deadline, static reply => reply is RingAppliedReply);
        return reply is RingAppliedReply { Code: ChangeCode.UnderWay }
            ? await client.FollowAsync(route, this with { IsPaused = null }, deadline)
            : reply;
    }

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        var ownership = replica.Ownership;
        if (Version < ownership.RingVersion)
        {
            return new(ChangeCode.Refused, $"its ring is of version {ownership.RingVersion}, and can't be downgraded");
        }

        var wanted = new ShardLogEntry.SetRing(Version ?? ownership.RingVersion, IsPaused ?? ownership.IsPaused);
        if (wanted.Version == ownership.RingVersion && wanted.IsPaused == ownership.IsPaused)
        {
            return ProgressOfMoves(context, replica);
        }

        return replica.Moves.Propose(wanted) ? new(ChangeCode.UnderWay, "it is applying the change") : AdminReply.LeaderNotReady;
    });

    private RingAppliedReply ProgressOfMoves(AdminContext context, Replica replica)
    {
        if (IsPaused == true)
        {
            return new(ChangeCode.Done, "it begins no moves", replica.LastApplied);
        }

        var ownership = replica.Ownership;
        var view = context.Services.Gossip.View;
        var leaving = ownership.Slots.Slots.Except(view.Ring.SlotsOf(context.Shard)).Count;
        var coming = view.ExpectedBy(context.Key, ownership.Slots.Slots).Count;

        // The counts mean nothing until this node's view has the new version too.
        if (view.Ring.Version >= ownership.RingVersion && leaving + coming == 0)
        {
            return new(ChangeCode.Done, "it has its slots", replica.LastApplied);
        }

        var paused = ownership.IsPaused ? "; moves are paused" : "";
        var progress = $"{leaving} slots are still to leave it, and {coming} to come{paused}{context.Local.News.Meter.Describe()}";
        return new(ChangeCode.UnderWay, progress, replica.LastApplied);
    }
}

/// <summary>
/// The reply to <see cref="SetRing"/> once the shard has applied the change, at or before the entry <paramref name="LastApplied"/>. It is
/// under way while slots still move.
/// </summary>
internal sealed record RingAppliedReply(ChangeCode Code, string? Detail, LogIndex LastApplied) : AdminReply(Code, Detail);
