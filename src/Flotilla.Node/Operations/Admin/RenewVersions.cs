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
/// The second number of all later versions must exceed this value, which comes from the backup (<see cref="Renewal.Above"/>), or is 0.
/// </param>
internal sealed record RenewVersions(ulong RenewalId, uint Above) : AdminRequest
{
    private const string MayBeLower =
        "Since the cluster's upgrade is not finished, new versions may be lower than those of a lost cluster that has moved slots. "
        + "Run flotilla upgrade finish, and then flotilla renew-versions.";

    /// <summary>Makes the numbering of record versions jump ahead in all shards.</summary>
    public static async Task<ChangeAnswer> RunAsync(AdminClient client, ShardFanOut shards, int level, uint above, TimeSpan timeout)
    {
        // Each shard gets its own id, since a shard that receives slots from another one adopts that shard's renewal.
        var firstId = (ulong)Machine.Current.Random.NextInt64(1, long.MaxValue);
        var answer = await shards.RunAsync(
            ShardChoice.All,
            timeout,
            (route, deadline) => client.FollowAsync(route, new RenewVersions(firstId + (uint)route.Shard.Value, above), deadline));
        return level < FormatLevel.RenewedSlots ? answer with { Warnings = [MayBeLower] } : answer;
    }

    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        // A shard that was added to an upgraded cluster reaches the cluster's level within a second.
        if (replica.Raft.Level < context.Cluster.Level)
        {
            return new(ChangeCode.NotReady, "it has not reached the format level of the other shards yet");
        }

        if (replica.Renewal.Id == RenewalId)
        {
            return new(ChangeCode.Done, "its versions are new");
        }

        return replica.Moves.Propose(new ShardLogEntry.Renew(Above, RenewalId))
            ? new(ChangeCode.UnderWay, "it begins new versions as soon as no transaction, move or recovery holds its slots")
            : AdminReply.LeaderNotReady;
    });
}
