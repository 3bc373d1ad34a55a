using System.Text.Json.Serialization;

namespace Flotilla.Contracts.Http;

/// <summary>Body of <c>PUT /config/quota</c>: a limit for the keys and values under a prefix.</summary>
/// <param name="Prefix">What the keys begin with. That of a Redis database is <c>{redis:NAME}</c>.</param>
/// <param name="MaxBytes">The limit for the whole cluster.</param>
/// <param name="Evict">The records are a cache, and are removed to make room. Otherwise growth is refused.</param>
[JsonUnmappedMemberHandling(JsonUnmappedMemberHandling.Disallow)]
public sealed record QuotaSetting([property: JsonRequired] string Prefix, [property: JsonRequired] long MaxBytes, bool Evict = false);

/// <summary>Answer to <c>GET /quotas</c>. <paramref name="Warnings"/> say why numbers are missing or only estimates.</summary>
public sealed record QuotasDocument(IReadOnlyList<QuotaDocument> Quotas, IReadOnlyList<string> Warnings);

/// <summary>A quota as in <see cref="QuotaSetting"/>, with its use in all shards. Records of inner quotas do not count.</summary>
public sealed record QuotaDocument(string Prefix, long MaxBytes, bool Evict)
{
    /// <summary>The size of its keys, values and elements, in one replica.</summary>
    public long Bytes { get; init; }

    /// <summary>The number of its records.</summary>
    public long Keys { get; init; }

    /// <summary>All shards have counted it and answered, so these two numbers are exact.</summary>
    public bool Counted { get; init; }

    /// <summary>The writes that the present leaders have refused since their start.</summary>
    public long Refused { get; init; }

    /// <summary>The records that it has evicted.</summary>
    public long Evicted { get; init; }

    /// <summary>The shard that uses most of its share; absent if none has counted.</summary>
    public int? FullestShard { get; init; }

    /// <summary>How much of its share that shard uses.</summary>
    public int? FullestPercent { get; init; }

    /// <summary>The size to which the disks limit a cache, if that is below its quota; otherwise absent.</summary>
    public long? DiskLimitBytes { get; init; }
}
