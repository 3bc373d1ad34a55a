using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Drivers.Quotas;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Node.Operations.Quotas;

/// <summary>What <c>status</c> says about the quotas of the shards that a node leads.</summary>
internal static class QuotaWarnings
{
    private const int NearlyFullPercent = 90;

    public static IEnumerable<StatusProblem> Of(IEnumerable<ReplicaStatus> replicas, QuotaTable table) => replicas
        .Where(static replica => replica.Role == Role.Leader)
        .SelectMany(replica => replica.Quotas.Select(quota => WarningForQuota(quota, replica)).Append(WarningForShard(replica, table)))
        .OfType<string>()
        .Select(static text => new StatusProblem(StatusProblem.Warning, text, ShellLine.Flotilla("quota list"))
        { Kind = StatusKinds.Quota });

    private static string? WarningForShard(ReplicaStatus replica, QuotaTable table) => replica switch
    {
        { IsEvictionStuck: true } =>
            $"shard {replica.Shard} evicts nothing, since the shard that keeps the quotas does not answer. Its full caches refuse writes",
        { Epoch: not null } when table.All.Count > 0 =>
            $"shard {replica.Shard} enforces no quota, since it is in mode quorum or async. Switch it to mode raft",
        _ => null,
    };

    private static string? WarningForQuota(QuotaUse quota, ReplicaStatus replica)
    {
        var name = $"the quota for {Quota.NameOf(quota.Quota.Prefix)}";
        var percent = (quota.Use?.Bytes ?? 0) * 100 / quota.LimitBytes;
        if (quota.HasNoVictims)
        {
            return $"{name} finds nothing to evict in shard {replica.Shard}: its records are locked, or mark removed tags of a hybrid "
                + "cache. It refuses writes when it is full. Raise it";
        }

        if (quota.Quota.Evicts)
        {
            // The shard's share of the quota is its limit, unless the disks are too small for that.
            var isLimitedByDisks = quota.LimitBytes < quota.ShareBytes;
            var isNearlyHalfFull = 2 * percent >= NearlyFullPercent;
            return isLimitedByDisks && isNearlyHalfFull
                ? $"{name} evicts early in shard {replica.Shard}: the disks have space for {ByteSize.Text(quota.LimitBytes)} of its "
                    + $"{ByteSize.Text(quota.ShareBytes)}. Add disk space, or lower the quota"
                : null;
        }

        return percent switch
        {
            >= 100 => $"{name} is full in shard {replica.Shard}, and refuses growth. Delete records, or raise it",
            >= NearlyFullPercent => $"{name} is {percent} % full in shard {replica.Shard}. Delete records, or raise it",
            _ => null,
        };
    }
}
