using System.Text.Json;
using System.Text.Json.Serialization;
using Flotilla.Contracts.Http;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Node.Access;

/// <summary>
/// One page of the cluster's users and permissions, as stored in the log (<see cref="IAccess"/>). The data is divided into pages, each a
/// JSON document in UTF-8, so that a change need not rewrite all of it. Page 0 also has the cluster-wide settings and the record of the
/// last backup. Later releases may add members; a change made by this release preserves them.
/// </summary>
internal sealed record AccessDocument
{
    /// <summary>The users of the page.</summary>
    public IReadOnlyList<StoredUser> Users { get; init; } = [];

    /// <summary>Nodes that showed a join token, and so get replicas although no operator has added them.</summary>
    public IReadOnlyList<string> Nodes { get; init; } = [];

    /// <summary>
    /// For each <see cref="Contracts.Security.Identity"/>, the time up to which its certificates are revoked, by their time of issue, in
    /// milliseconds since the Unix epoch. The entry outlives the user or node, since the certificate does.
    /// </summary>
    public IReadOnlyDictionary<string, long>? Revoked { get; init; }

    /// <summary>
    /// For each node that an operator has removed and not added again, the time of the removal, in milliseconds since the Unix epoch.
    /// </summary>
    public IReadOnlyDictionary<string, long>? Removed { get; init; }

    /// <summary>Only in page 0: the last completed backup. It is kept here because every process knows this document.</summary>
    public StoredBackup? LastBackup { get; init; }

    /// <summary>Only in page 0. Read it with <see cref="BegunBackups"/>, since earlier releases do not update it.</summary>
    public BegunBackupsDocument? Begun { get; init; }

    /// <summary>Only in page 0: whether an operator has paused healing and balancing; absent if none ever has.</summary>
    public bool? PlacementPaused { get; init; }

    /// <summary>Only in page 0: when the maintenance of each node ends, in milliseconds since the Unix epoch.</summary>
    public IReadOnlyDictionary<string, long>? Maintenance { get; init; }

    /// <summary>Only in page 0: Redis's setting <c>notify-keyspace-events</c>; absent if it was never set.</summary>
    public string? KeyspaceEvents { get; init; }

    /// <summary>Only in page 0: the table of quotas; absent if there never was one.</summary>
    public StoredQuotas? Quotas { get; init; }

    /// <summary>Only in page 0: the bootstrap id of a cluster that an earlier release began, in hexadecimal digits; else absent.</summary>
    public string? BootstrapId { get; init; }

    /// <summary>Members of later releases.</summary>
    [JsonExtensionData]
    public IDictionary<string, JsonElement>? More { get; set; }

    /// <summary>Before the first change: the certificate <c>user:admin</c> may do everything.</summary>
    public static AccessDocument First { get; } = new()
    {
        Users = [new StoredUser { Name = "admin", Rights = ["admin", "operate", "write"] }],
    };

    /// <summary>The backups that have been started on this cluster; null if none was reported.</summary>
    /// <remarks>A last backup without an id, as earlier releases record it, is reported by its time.</remarks>
    public BegunBackupsDocument? BegunBackups() =>
        LastBackup is { Id: null } anonymous ? new(Begun?.Backups ?? [], anonymous.AtMs) : Begun;

    /// <summary>This page after a backup has begun.</summary>
    public AccessDocument WithBegun(string id, string? folder = null) =>
        this with { Begun = (BegunBackups() ?? new([], 0)).With(id, folder) };

    /// <summary>
    /// Returns this page with a completed backup recorded. The cluster takes the backup's series only if it has none yet, or if its series
    /// is <paramref name="replaces"/>.
    /// </summary>
    public AccessDocument WithComplete(StoredBackup backup, string? replaces, string? folder)
    {
        var currentSeries = LastBackup?.Series;
        var takesNewSeries = currentSeries is null || currentSeries == replaces;
        var series = takesNewSeries ? (backup.Series ?? currentSeries) : currentSeries;
        var page = backup.Id is null ? this : WithBegun(backup.Id, folder);
        return page with { LastBackup = backup with { Series = series } };
    }
}

/// <summary>A completed backup: when it was reported to a node, in milliseconds since the Unix epoch, and its size.</summary>
internal sealed record StoredBackup(long AtMs, long Bytes, string? Series = null, string? Id = null);

/// <summary>A <see cref="QuotaTable"/> in the document.</summary>
internal sealed record StoredQuotas(ulong Version, IReadOnlyList<QuotaSetting> All)
{
    public static StoredQuotas Of(QuotaTable table) =>
        new(table.Version, [.. table.All.Select(static quota => new QuotaSetting(quota.Prefix, quota.MaxBytes, quota.Evicts))]);

    public QuotaTable ToTable() => new(Version, All.Select(static quota => new Quota(quota.Prefix, quota.MaxBytes, quota.Evict)));
}

/// <summary>A user in the document.</summary>
internal sealed record StoredUser
{
    /// <summary>The name, as certificates and tokens have it.</summary>
    public required string Name { get; init; }

    /// <summary>The permissions, in the text form of <see cref="Permission"/>.</summary>
    public IReadOnlyList<string> Rights { get; init; } = [];

    /// <summary>The tokens, as <see cref="StoredToken"/> writes them; the newest is the last one.</summary>
    public IReadOnlyList<string> Tokens { get; init; } = [];

    /// <summary>The name of <see cref="AccessUser.RedisDatabase"/>, or null.</summary>
    public string? RedisDatabase { get; init; }

    /// <summary>Members of later releases.</summary>
    [JsonExtensionData]
    public IDictionary<string, JsonElement>? More { get; set; }
}

/// <summary>How the document is written.</summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(AccessDocument))]
internal sealed partial class AccessJson : JsonSerializerContext;
