using System.Text.Json.Serialization;

namespace Flotilla.Contracts.Http;

/// <summary>The body of <c>PUT /config/quota</c>: a size limit for the keys and values under a prefix.</summary>
/// <param name="Prefix">The key prefix. The prefix of a Redis database is <c>{redis:NAME}</c>.</param>
/// <param name="MaxBytes">The limit in bytes, for the whole cluster.</param>
/// <param name="Evict">True to treat the records as a cache, and evict some when the quota is full. False, the default, rejects writes that
/// add data.</param>
[JsonUnmappedMemberHandling(JsonUnmappedMemberHandling.Disallow)]
public sealed record QuotaSetting([property: JsonRequired] string Prefix, [property: JsonRequired] long MaxBytes, bool Evict = false);

/// <summary>
/// The response to <c>GET /quotas</c>. <paramref name="Warnings"/> explains why any numbers are missing or only estimates.
/// </summary>
public sealed record QuotasDocument(IReadOnlyList<QuotaDocument> Quotas, IReadOnlyList<string> Warnings);

/// <summary>
/// A quota (see <see cref="QuotaSetting"/>) and its usage in all shards. Records that belong to a quota with a longer prefix are not
/// counted.
/// </summary>
public sealed record QuotaDocument(string Prefix, long MaxBytes, bool Evict)
{
    /// <summary>Gets the size of the keys, values and elements under the quota, in bytes, in a single replica.</summary>
    public long Bytes { get; init; }

    /// <summary>Gets the number of records under the quota.</summary>
    public long Keys { get; init; }

    /// <summary>
    /// Gets whether all shards have finished counting and have responded, so that <c>Bytes</c> and <c>Keys</c> are exact.
    /// </summary>
    public bool Counted { get; init; }

    /// <summary>Gets the number of writes that the current leaders have rejected because of this quota since they started.</summary>
    public long Refused { get; init; }

    /// <summary>Gets the number of records that have been evicted because of this quota.</summary>
    public long Evicted { get; init; }

    /// <summary>
    /// Gets the shard that uses the highest percentage of its share of the quota; null if no shard has finished counting.
    /// </summary>
    public int? FullestShard { get; init; }

    /// <summary>Gets the percentage of its share of the quota that <c>FullestShard</c> uses.</summary>
    public int? FullestPercent { get; init; }

    /// <summary>
    /// Gets the size in bytes to which disk space limits an evicting quota, if that is less than <c>MaxBytes</c>; otherwise null.
    /// </summary>
    public long? DiskLimitBytes { get; init; }
}
