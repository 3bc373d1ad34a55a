namespace Flotilla.Server.Http;

/// <summary>The methods that the routes accept.</summary>
[Flags]
internal enum Verbs
{
    /// <summary>Any other method.</summary>
    None = 0,

    /// <summary>GET.</summary>
    Get = 1,

    /// <summary>HEAD.</summary>
    Head = 2,

    /// <summary>PUT.</summary>
    Put = 4,

    /// <summary>POST.</summary>
    Post = 8,

    /// <summary>DELETE.</summary>
    Delete = 16,

    /// <summary>PATCH.</summary>
    Patch = 32,
}

/// <summary>All routes, in the order of <see cref="Routes.All"/>.</summary>
internal enum Route
{
    /// <summary>Unknown route.</summary>
    Unknown = 0,

    /// <summary>The console.</summary>
    Page,

    /// <summary>One record, by a key in the path.</summary>
    Record,

    /// <summary>A listing, or one record by <c>keyBase64</c>.</summary>
    Records,

    /// <summary>Compatibility route: put by query.</summary>
    QueryPut,

    /// <summary>Compatibility route: get by query.</summary>
    QueryGet,

    /// <summary>Compatibility route: delete by query.</summary>
    QueryDelete,

    /// <summary>Compatibility route: get by path.</summary>
    PathGet,

    /// <summary>Compatibility route: put by path.</summary>
    PathPut,

    /// <summary>State of the cluster and warnings.</summary>
    Status,

    /// <summary>Nodes and shards.</summary>
    Config,

    /// <summary>The replicas of this node.</summary>
    RaftStatus,

    /// <summary>Whether nodes may be stopped now.</summary>
    OkToStop,

    /// <summary>Liveness probe.</summary>
    Livez,

    /// <summary>Readiness probe.</summary>
    Readyz,

    /// <summary>Metrics for Prometheus.</summary>
    Metrics,

    /// <summary>The OpenAPI document.</summary>
    OpenApi,

    /// <summary>The states of shards.</summary>
    Backup,

    /// <summary>Watch.</summary>
    Watch,

    /// <summary>Compatibility route: add a shard.</summary>
    AddShard,

    /// <summary>Compatibility route: remove a shard.</summary>
    RemoveShard,

    /// <summary>Compatibility route: add a node.</summary>
    RaftJoin,

    /// <summary>Compatibility route: remove a node.</summary>
    RaftLeave,

    /// <summary>Compatibility route: add a node, by path.</summary>
    AddVoter,

    /// <summary>Switch the replication mode.</summary>
    ConfigMode,

    /// <summary>Make another voter the leader of a shard.</summary>
    RaftTransfer,

    /// <summary>Make leaders write snapshots.</summary>
    RaftSnapshot,

    /// <summary>Continue a shard without its lost majority.</summary>
    RaftRecover,

    /// <summary>Finish an upgrade.</summary>
    FinishUpgrade,

    /// <summary>Data for the console's page.</summary>
    Console,

    /// <summary>Upgrade the ring, or pause moves of slots.</summary>
    ConfigRing,

    /// <summary>All data of the console as one document, for programs.</summary>
    Report,

    /// <summary>A message of an auto-scaler for the console.</summary>
    ScaleNote,

    /// <summary>Many commands in one request.</summary>
    Batch,

    /// <summary>Users and their permissions.</summary>
    Users,

    /// <summary>One user.</summary>
    User,

    /// <summary>The tokens of a user.</summary>
    UserToken,

    /// <summary>Begin new versions of records, before a restore.</summary>
    RenewVersions,

    /// <summary>Slow requests, hot keys and busy clients.</summary>
    Traffic,

    /// <summary>The largest prefixes and records.</summary>
    Sizes,

    /// <summary>A page of a collection.</summary>
    Elements,

    /// <summary>The Redis commands that copy collections.</summary>
    Redis,

    /// <summary>Pause healing and balancing.</summary>
    PausePlacement,

    /// <summary>Let healing and balancing go on.</summary>
    ResumePlacement,

    /// <summary>Begin or end the maintenance of one node.</summary>
    Maintenance,

    /// <summary>The dry run of a node's removal.</summary>
    PlanLeave,

    /// <summary>The quotas with their use.</summary>
    Quotas,

    /// <summary>Set or remove a quota.</summary>
    ConfigQuota,

    /// <summary>The job queues, with their depth and age.</summary>
    Queues,

    /// <summary>A page of a queue's jobs.</summary>
    QueueJobs,

    /// <summary>Enqueue dead jobs again.</summary>
    QueueRetry,

    /// <summary>Delete jobs.</summary>
    QueuePurge,

    /// <summary>The time of a queue's shard.</summary>
    QueueTime,

    /// <summary>A search for the key prefixes that have queues.</summary>
    QueuePrefixes,
}

/// <summary>Who may use a route when access control is on (docs/operate/security.md).</summary>
internal enum RouteAccess
{
    /// <summary>Everybody: probes, and pages without data.</summary>
    Open,

    /// <summary>Every known user, to see the state of the cluster.</summary>
    User,

    /// <summary>Every known user. The gateway then decides by the keys.</summary>
    Records,

    /// <summary>Users that may write all keys.</summary>
    AllRecords,

    /// <summary>Users with the <c>backup</c> or <c>operate</c> permission.</summary>
    Backup,

    /// <summary>Users with the <c>operate</c> permission.</summary>
    Operate,

    /// <summary>Users with the <c>admin</c> permission.</summary>
    Admin,
}

/// <summary>A route as documents and metrics show it.</summary>
/// <param name="Route">The route.</param>
/// <param name="Template">Its path in the OpenAPI document.</param>
/// <param name="Verbs">The methods that it accepts.</param>
/// <param name="Access">Who may use it.</param>
internal sealed record RouteInfo(Route Route, string Template, Verbs Verbs, RouteAccess Access)
{
    /// <summary>True for a compatibility route that changes data even on GET. Such a route does not accept HEAD.</summary>
    public bool WritesByGet { get; } =
        Verbs.HasFlag(Verbs.Get) && !Verbs.HasFlag(Verbs.Head) && (Verbs & (Verbs.Put | Verbs.Post | Verbs.Delete)) != Verbs.None;

    /// <summary>The <c>Allow</c> header.</summary>
    public string Allow { get; } = string.Join(
        ", ", Enum.GetValues<Verbs>().Where(v => v != Verbs.None && Verbs.HasFlag(v)).Select(v => v.ToString().ToUpperInvariant()));
}

/// <summary>The route table. Finds a route by the raw path, without decoding.</summary>
internal static class Routes
{
    private const Verbs Read = Verbs.Get | Verbs.Head;

    /// <summary>All routes; the index is the number of the route.</summary>
    public static IReadOnlyList<RouteInfo> All { get; } =
    [
        new(Route.Unknown, "unknown", Verbs.None, RouteAccess.Open),
        new(Route.Page, "/", Read, RouteAccess.Open),
        new(Route.Record, "/kv/{key}", Read | Verbs.Put | Verbs.Post | Verbs.Delete | Verbs.Patch, RouteAccess.Records),
        new(Route.Records, "/kv", Read | Verbs.Put | Verbs.Post | Verbs.Delete | Verbs.Patch, RouteAccess.Records),
        new(Route.QueryPut, "/put", Verbs.Get | Verbs.Put | Verbs.Post, RouteAccess.Records),
        new(Route.QueryGet, "/get", Read, RouteAccess.Records),
        new(Route.QueryDelete, "/delete", Verbs.Get | Verbs.Delete, RouteAccess.Records),
        new(Route.PathGet, "/Get/{key}", Read, RouteAccess.Records),
        new(Route.PathPut, "/Put/{key}/{value}", Verbs.Get | Verbs.Put | Verbs.Post, RouteAccess.Records),
        new(Route.Status, "/status", Read, RouteAccess.User),
        new(Route.Config, "/config", Read, RouteAccess.User),
        new(Route.RaftStatus, "/raft/status", Read, RouteAccess.User),
        new(Route.OkToStop, "/raft/ok-to-stop", Verbs.Get, RouteAccess.User),
        new(Route.Livez, "/livez", Read, RouteAccess.Open),
        new(Route.Readyz, "/readyz", Read, RouteAccess.Open),
        new(Route.Metrics, "/metrics", Read, RouteAccess.User),
        new(Route.OpenApi, "/openapi/v1.json", Read, RouteAccess.Open),
        new(Route.Backup, "/backup", Verbs.Get | Verbs.Put | Verbs.Post | Verbs.Delete, RouteAccess.Backup),
        new(Route.Watch, "/watch", Verbs.Get, RouteAccess.Records),
        new(Route.AddShard, "/addshard", Verbs.Get | Verbs.Post, RouteAccess.Operate),
        new(Route.RemoveShard, "/removeshard", Verbs.Get | Verbs.Post, RouteAccess.Operate),
        new(Route.RaftJoin, "/raft/join", Verbs.Get | Verbs.Post, RouteAccess.Operate),
        new(Route.RaftLeave, "/raft/leave", Verbs.Get | Verbs.Post, RouteAccess.Operate),
        new(Route.AddVoter, "/AddVoter/{address}/{id}", Verbs.Get | Verbs.Post, RouteAccess.Operate),
        new(Route.ConfigMode, "/config/mode", Verbs.Put, RouteAccess.Operate),
        new(Route.RaftTransfer, "/raft/transfer", Verbs.Post, RouteAccess.Operate),
        new(Route.RaftSnapshot, "/raft/snapshot", Verbs.Post, RouteAccess.Operate),
        new(Route.RaftRecover, "/raft/recover", Verbs.Post, RouteAccess.Operate),
        new(Route.FinishUpgrade, "/raft/finish-upgrade", Verbs.Post, RouteAccess.Operate),
        new(Route.Console, "/console/{part}", Read, RouteAccess.User),
        new(Route.ConfigRing, "/config/ring", Verbs.Put, RouteAccess.Operate),
        new(Route.Report, "/console/report", Read, RouteAccess.User),
        new(Route.ScaleNote, "/console/scale", Verbs.Post, RouteAccess.Operate),
        new(Route.Batch, "/batch", Verbs.Post, RouteAccess.Records),
        new(Route.Users, "/users", Read | Verbs.Put, RouteAccess.Admin),
        new(Route.User, "/users/{name}", Verbs.Put | Verbs.Delete, RouteAccess.Admin),
        new(Route.UserToken, "/users/{name}/token", Verbs.Post | Verbs.Delete, RouteAccess.Admin),
        new(Route.RenewVersions, "/raft/renew-versions", Verbs.Post, RouteAccess.AllRecords),
        new(Route.Traffic, "/traffic", Verbs.Get, RouteAccess.Records),
        new(Route.Sizes, "/sizes", Verbs.Get, RouteAccess.Records),
        new(Route.Elements, "/elements", Verbs.Get, RouteAccess.Records),
        new(Route.Redis, "/redis", Verbs.Post, RouteAccess.Records),
        new(Route.PausePlacement, "/raft/pause-placement", Verbs.Post, RouteAccess.Operate),
        new(Route.ResumePlacement, "/raft/resume-placement", Verbs.Post, RouteAccess.Operate),
        new(Route.Maintenance, "/raft/maintenance", Verbs.Post, RouteAccess.Operate),
        new(Route.PlanLeave, "/raft/plan-leave", Verbs.Post, RouteAccess.Operate),
        new(Route.Quotas, "/quotas", Verbs.Get, RouteAccess.User),
        new(Route.ConfigQuota, "/config/quota", Verbs.Put | Verbs.Delete, RouteAccess.Admin),
        new(Route.Queues, "/queues", Verbs.Get, RouteAccess.Records),
        new(Route.QueueJobs, "/queues/jobs", Verbs.Get, RouteAccess.Records),
        new(Route.QueueRetry, "/queues/retry", Verbs.Post, RouteAccess.Records),
        new(Route.QueuePurge, "/queues/purge", Verbs.Post, RouteAccess.Records),
        new(Route.QueueTime, "/queues/time", Verbs.Get, RouteAccess.Records),
        new(Route.QueuePrefixes, "/queues/prefixes", Verbs.Get, RouteAccess.Records),
    ];

    /// <summary>The route for a raw path.</summary>
    public static Route Of(ReadOnlySpan<char> path)
    {
        if (path.StartsWith("/kv/", StringComparison.Ordinal))
        {
            return Route.Record;
        }

        return path switch
        {
            "/kv" => Route.Records,
            "/batch" => Route.Batch,
            "/traffic" => Route.Traffic,
            "/sizes" => Route.Sizes,
            "/elements" => Route.Elements,
            "/redis" => Route.Redis,
            "/" => Route.Page,
            "/put" => Route.QueryPut,
            "/get" => Route.QueryGet,
            "/delete" => Route.QueryDelete,
            "/status" => Route.Status,
            "/config" => Route.Config,
            "/raft/status" => Route.RaftStatus,
            "/raft/ok-to-stop" => Route.OkToStop,
            "/livez" => Route.Livez,
            "/readyz" => Route.Readyz,
            "/metrics" => Route.Metrics,
            "/openapi/v1.json" => Route.OpenApi,
            "/backup" => Route.Backup,
            "/watch" => Route.Watch,
            "/addshard" => Route.AddShard,
            "/removeshard" => Route.RemoveShard,
            "/raft/join" => Route.RaftJoin,
            "/raft/leave" => Route.RaftLeave,
            "/raft/transfer" => Route.RaftTransfer,
            "/raft/snapshot" => Route.RaftSnapshot,
            "/raft/recover" => Route.RaftRecover,
            "/raft/finish-upgrade" => Route.FinishUpgrade,
            "/raft/renew-versions" => Route.RenewVersions,
            "/raft/pause-placement" => Route.PausePlacement,
            "/raft/resume-placement" => Route.ResumePlacement,
            "/raft/maintenance" => Route.Maintenance,
            "/raft/plan-leave" => Route.PlanLeave,
            "/config/mode" => Route.ConfigMode,
            "/config/quota" => Route.ConfigQuota,
            "/quotas" => Route.Quotas,
            "/queues" => Route.Queues,
            "/queues/jobs" => Route.QueueJobs,
            "/queues/retry" => Route.QueueRetry,
            "/queues/purge" => Route.QueuePurge,
            "/queues/time" => Route.QueueTime,
            "/queues/prefixes" => Route.QueuePrefixes,
            "/config/ring" => Route.ConfigRing,
            _ when path.StartsWith("/Get/", StringComparison.Ordinal) => Route.PathGet,
            _ when path.StartsWith("/Put/", StringComparison.Ordinal) => Route.PathPut,
            _ when path.StartsWith("/AddVoter/", StringComparison.Ordinal) => Route.AddVoter,
            "/users" => Route.Users,
            _ when path.StartsWith("/users/", StringComparison.Ordinal) =>
                path.Length > "/users/token".Length && path.EndsWith("/token", StringComparison.Ordinal) ? Route.UserToken : Route.User,
            "/console/report" => Route.Report,
            "/console/scale" => Route.ScaleNote,
            _ when path.StartsWith("/console/", StringComparison.Ordinal) => Route.Console,
            _ => Route.Unknown,
        };
    }

    /// <summary>The method by its name. Names are case-sensitive (RFC 9110, section 9.1).</summary>
    public static Verbs VerbOf(string method) => method switch
    {
        "GET" => Verbs.Get,
        "PUT" => Verbs.Put,
        "DELETE" => Verbs.Delete,
        "POST" => Verbs.Post,
        "PATCH" => Verbs.Patch,
        "HEAD" => Verbs.Head,
        _ => Verbs.None,
    };
}
