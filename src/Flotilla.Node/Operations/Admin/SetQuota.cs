using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// The commands <c>quota set</c> and <c>quota remove</c>. The table of quotas changes in the document of users, and each leader then copies
/// it into its log (<see cref="FollowQuotas"/>).
/// </summary>
internal sealed class SetQuota(ClusterState cluster, AdminClient client, ShardFanOut shards, UserChanges document)
{
    private static readonly TimeSpan DocumentTimeout = TimeSpan.FromSeconds(3);

    /// <inheritdoc cref="IClusterChanges.SetQuotaAsync"/>
    public async Task<ChangeAnswer> RunAsync(string prefix, Quota? quota, TimeSpan timeout)
    {
        var answer = Refusal(quota) ?? await document.SetQuotaAsync(prefix, quota, DocumentTimeout);
        if (answer.Code != ChangeCode.Done)
        {
            return answer;
        }

        var request = new FollowQuotas(cluster.Quotas().Version);
        return await shards.RunAsync(ShardChoice.All, timeout, async (route, deadline) =>
        {
            // A shard refuses if its writes bypass its log. It then has no quota to remove.
            var reply = await client.FollowAsync(route, request, deadline);
            return quota is null && reply.Code == ChangeCode.Refused ? new AdminReply(ChangeCode.Done) : reply;
        });
    }

    /// <summary>Why a quota can't be set (or removed, if the argument is null); null if it can.</summary>
    private ChangeAnswer? Refusal(Quota? quota)
    {
        var bypassing = cluster.Table.Shards.FirstOrDefault(static route => route.Facts.Mode is ShardMode.Quorum or ShardMode.Async);
        return quota is null || bypassing is null ? null : new ChangeAnswer(
            ChangeCode.Refused, [],
            $"Shard {bypassing.Shard} is in mode {ClusterState.NameOf(bypassing.Facts.Mode)}, whose writes no quota can count. "
                + "Nothing was changed: run flotilla mode raft first.");
    }
}

/// <summary>Asks a shard's leader to copy the newest table of quotas that its node knows into its log.</summary>
/// <param name="Version">The request is done once the log has this version of the table.</param>
internal sealed record FollowQuotas(ulong Version) : AdminRequest
{
    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) => context.ReplyOnLoopAsync((replica, _) =>
    {
        replica.Quotas.Follow(context.Cluster.Quotas());
        if (replica.Ownership.Quotas.Version >= Version || replica.Ownership.State == ShardState.Retired)
        {
            return new(ChangeCode.Done);
        }

        var mode = ClusterState.NameOf(replica.Ownership.Mode);
        return replica.Quotas.BypassesLog
            ? new(ChangeCode.Refused, $"it has switched to mode {mode}. The quota is set, and counts there after flotilla mode raft")
            : new(ChangeCode.UnderWay, "it is applying the new quotas");
    });
}
