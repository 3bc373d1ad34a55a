using Flotilla.Primitives;
using Flotilla.Shards.State;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Asks a shard's leader to make its numbering of record versions jump ahead, before a backup is restored. Clients may still hold versions
/// from the lost cluster, and a compare-and-swap must not succeed because such a version is issued again (<see cref="Renewal"/>). Existing
/// records are not rewritten.
/// </summary>
/// <param name="RenewalId">Lets the leader recognize a repeated request.</param>
/// <param name="Above">
/// A record version is a pair of numbers. In all later versions the second number must exceed this value, which is the highest second
/// number in the backup, or 0.
/// </param>
internal sealed record RenewVersions(ulong RenewalId, uint Above) : AdminRequest
{
    /// <inheritdoc/>
    public override int Level => FormatLevel.Renewal;

    /// <summary>Makes the numbering of record versions jump ahead in all shards.</summary>
    public static Task<ChangeAnswer> RunAsync(AdminClient client, ShardFanOut shards, uint above, TimeSpan timeout)
    {
        // Each shard gets its own id, since a shard that receives slots from another one adopts that shard's renewal.
        var firstId = (ulong)Machine.Current.Random.NextInt64(1, long.MaxValue);
        return shards.RunAsync(
            ShardChoice.All,
            timeout,
            (route, deadline) => client.FollowAsync(route, new RenewVersions(firstId + (uint)route.Shard.Value, above), deadline));
    }

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        if (replica.Raft.Level < FormatLevel.Renewal)
        {
            return new(ChangeCode.NeedsUpgrade, "its log is still in the format of earlier releases, so its versions may repeat");
        }

        if (replica.Renewal.Id == RenewalId)
        {
            return new(ChangeCode.Done, "its versions are new");
        }

        return replica.Moves.Propose(new ShardLogEntry.Renew(Above, RenewalId))
            ? new(ChangeCode.UnderWay, "it is about to begin new versions")
            : AdminReply.LeaderNotReady;
    });
}
