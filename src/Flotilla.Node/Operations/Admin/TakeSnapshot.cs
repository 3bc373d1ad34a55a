using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Asks a shard's leader to take a snapshot of everything that it has applied.</summary>
/// <param name="UpTo">Null to begin a snapshot. To wait for it, the index from the first reply.</param>
internal sealed record TakeSnapshot(LogIndex? UpTo) : AdminRequest
{
    /// <summary>Begins a snapshot, and waits until it is written.</summary>
    public static async Task<AdminReply> RunAsync(AdminClient client, ShardRoute route, Instant deadline)
    {
        var reply = await client.BeginAsync(route, new TakeSnapshot(UpTo: null), deadline);
        return reply is SnapshotReply { Code: ChangeCode.UnderWay } begun
            ? await client.FollowAsync(route, new TakeSnapshot(begun.UpTo), deadline)
            : reply;
    }

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        var saved = replica.Raft.CheckpointIndex;
        var wanted = UpTo ?? replica.LastApplied;
        if (saved >= wanted)
        {
            return new SnapshotReply(ChangeCode.Done, $"everything up to entry {saved} is in a snapshot", wanted);
        }

        if (UpTo is null)
        {
            replica.Saves.RequestCheckpoint();
        }

        return new SnapshotReply(ChangeCode.UnderWay, $"a snapshot of everything up to entry {wanted} is being written", wanted);
    });
}

/// <summary>The reply to <see cref="TakeSnapshot"/>. <paramref name="UpTo"/> is the index that the snapshot must reach.</summary>
internal sealed record SnapshotReply(ChangeCode Code, string? Detail, LogIndex UpTo) : AdminReply(Code, Detail);
