using Flotilla.Shards.State.Quotas;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Drivers.Quotas;

/// <summary>
/// The usage of a quota at one replica, for status reports. A quota limits the bytes under a key prefix in the whole cluster, and each
/// shard enforces its share of that limit. A <em>cache</em> is a quota that evicts records when it is full.
/// </summary>
/// <param name="Quota">The quota.</param>
/// <param name="Use">Its records in this shard; null until they were counted.</param>
/// <param name="ShareBytes">This shard's part of the quota.</param>
/// <param name="LimitBytes">The effective limit: the share, or less for a cache whose voters lack the disk space for it.</param>
public sealed record QuotaUse(Quota Quota, RecordCount? Use, long ShareBytes, long LimitBytes)
{
    /// <summary>The records are being counted, so the use is an estimate or missing.</summary>
    public bool IsCounting { get; init; }

    /// <summary>Whether the cache is too large, but its leader has found no evictable record.</summary>
    public bool HasNoVictims { get; init; }

    /// <summary>The writes that this replica has refused since its start.</summary>
    public long Refused { get; init; }

    /// <summary>The records that were evicted since this replica got its copy.</summary>
    public long Evicted { get; init; }
}
