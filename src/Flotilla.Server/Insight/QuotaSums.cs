using System.Text;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;

namespace Flotilla.Server.Insight;

/// <summary>What the leader of a shard reports about the shard's share of one quota. The members are those of <c>QuotaUse</c>.</summary>
internal sealed record QuotaShare(
    int Shard, string Prefix, long Keys, long Bytes, long ShareBytes, long LimitBytes, bool IsCounting, long Refused, long Evicted);

/// <summary>
/// Builds the cluster-wide report on quotas. A quota limits the bytes of the records under a key prefix. It is divided among the shards,
/// and each shard counts and enforces only its own part, called its share. This class adds up what the shards' leaders report.
/// </summary>
internal static class QuotaSums
{
    /// <summary>The shares of the shards that a node leads.</summary>
    public static List<QuotaShare> LedIn(ClusterStatus status) =>
    [
        .. from replica in status.Local
           where replica.Role == Role.Leader
           from share in replica.Quotas
           select new QuotaShare(
               replica.Shard.Value, share.Quota.Prefix, share.Use?.Keys ?? 0, share.Use?.Bytes ?? 0, share.ShareBytes, share.LimitBytes,
               share.IsCounting, share.Refused, share.Evicted),
    ];

    /// <summary>
    /// Whether a shard may have keys of a quota. If the prefix contains a hash tag, all its keys are in one slot, and so in one shard.
    /// </summary>
    public static bool HasShare(ShardStatus shard, Quota quota)
    {
        var prefix = Encoding.UTF8.GetBytes(quota.Prefix);
        var slot = Quota.HasTag(prefix) ? Slot.Of(prefix).Value : (int?)null;
        return shard.Ranges.Any(range => slot is null || (range.First <= slot && slot <= range.Last));
    }

    /// <summary>Adds up the shares of each quota, with warnings if shards are missing or still counting their records.</summary>
    public static QuotasDocument Of(List<Quota> quotas, List<ShardStatus> shards, List<QuotaShare> shares)
    {
        var byPrefix = shares.ToLookup(static share => share.Prefix, StringComparer.Ordinal);
        var missing = new SortedSet<int>();
        var documents = quotas.ConvertAll(quota =>
        {
            var unreported = shards.Where(shard => HasShare(shard, quota)).Select(static shard => shard.Shard.Value).ToHashSet();
            var reported = new List<QuotaShare>();
            foreach (var share in byPrefix[quota.Prefix])
            {
                // Only the first report of each shard counts: during a change of leader, two nodes may report the same shard.
                if (unreported.Remove(share.Shard))
                {
                    reported.Add(share);
                }
            }

            missing.UnionWith(unreported);
            return Sum(quota, reported) with { Counted = unreported.Count == 0 && !reported.Exists(static share => share.IsCounting) };
        });
        List<string> warnings = [];
        if (missing.Count > 0)
        {
            warnings.Add($"These shards are missing, since they have not answered or lack a quota: {string.Join(", ", missing)}.");
        }

        if (shares.Exists(share => share.IsCounting && quotas.Exists(quota => quota.Prefix == share.Prefix)))
        {
            warnings.Add("Records are being counted. Until a shard has counted a new quota, it does not enforce it.");
        }

        return new QuotasDocument(documents, warnings);
    }

    private static QuotaDocument Sum(Quota quota, List<QuotaShare> shares)
    {
        var fullest = shares.MaxBy(static share => (double)share.Bytes / share.ShareBytes);
        return new QuotaDocument(quota.Prefix, quota.MaxBytes, quota.Evicts)
        {
            Bytes = shares.Sum(static share => share.Bytes),
            Keys = shares.Sum(static share => share.Keys),
            Refused = shares.Sum(static share => share.Refused),
            Evicted = shares.Sum(static share => share.Evicted),
            FullestShard = fullest?.Shard,
            FullestPercent = fullest is null ? null : (int)Math.Min(int.MaxValue, fullest.Bytes * 100.0 / fullest.ShareBytes),

            // Set only if the disks of some shard are too small for its share, so that a lower limit applies.
            DiskLimitBytes = shares.Exists(static share => share.LimitBytes < share.ShareBytes)
                ? shares.Sum(static share => share.LimitBytes)
                : null,
        };
    }
}
