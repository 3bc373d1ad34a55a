using System.Collections.Frozen;
using Flotilla.Server.Http.Admin;
using Flotilla.Server.Http.Compatibility;
using Flotilla.Server.Http.Queues;
using static Flotilla.Server.Http.RoutePermission;
using static Flotilla.Server.Http.Verbs;

namespace Flotilla.Server.Http;

/// <summary>The table of all HTTP routes: path, methods, permission and handler. <see cref="ServedRoutes"/> enforces each row.</summary>
internal static class Routes
{
    private const Verbs Read = Get | Head;
    private const Verbs Any = Read | Put | Post | Delete | Patch;

    private static readonly Route[] Rows =
    [
        // Records
        new("/kv/{key}", Any, Records, static s => new RecordRoutes(s.Gateway, s.Options).Record),
        new("/kv", Any, Records, static s => new KvQueryRoute(s.Gateway, s.Options).Answer),
        new("/batch", Post, Records, static s => new BatchRoute(s.Gateway, s.Options).Answer),
        new("/elements", Get, Records, static s => new ElementsRoute(s.Gateway, s.Options).Answer),
        new("/redis", Post, Records, static s => new RedisRoute(s.Gateway, s.Options).Answer),
        new("/watch", Get, Records, static s => new WatchRoute(s.Served.Cluster.Watches, s.Options, s.Logger, s.Stopping).Stream)
        {
            IsEventStream = true,
        },

        // Records, for the compatibility commands
        new("/put", Get | Put | Post, Records, static s => new ShortRoutes(s, Put).ByQuery),
        new("/get", Read, Records, static s => new ShortRoutes(s, Get).ByQuery),
        new("/delete", Get | Delete, Records, static s => new ShortRoutes(s, Delete).ByQuery),
        new("/Get/{key}", Read, Records, static s => new ShortRoutes(s, Get).ByPath),
        new("/Put/{key}/{value}", Get | Put | Post, Records, static s => new ShortRoutes(s, Put).ByPath),

        // Job queues
        new("/queues", Get, Records, static s => new QueueRoutes(s, QueueOperation.ListQueues).Answer),
        new("/queues/jobs", Get, Records, static s => new QueueRoutes(s, QueueOperation.ListJobs).Answer),
        new("/queues/retry", Post, Records, static s => new QueueRoutes(s, QueueOperation.Retry).Answer),
        new("/queues/purge", Post, Records, static s => new QueueRoutes(s, QueueOperation.Purge).Answer),
        new("/queues/time", Get, Records, static s => new QueueRoutes(s, QueueOperation.ReadTime).Answer),
        new("/queues/prefixes", Get, Records, static s => new QueueRoutes(s, QueueOperation.FindPrefixes).Answer),

        // Monitoring
        new(RoutePaths.Livez, Read, Open, static _ => StatusRoutes.Alive) { IsProbe = true, IgnoresLimits = true },
        new(RoutePaths.Readyz, Read, Open, static s => new StatusRoutes(s).Ready) { IsProbe = true, IgnoresLimits = true },
        new(RoutePaths.Metrics, Read, User, static s => (exchange, _) => StatusRoutes.Scrape(exchange, s.Exporter))
        {
            IgnoresLimits = true,
        },
        new(RoutePaths.Status, Read, User, static s => new StatusRoutes(s).Status),
        new(RoutePaths.Config, Read, User, static s => new StatusRoutes(s).Config),
        new(RoutePaths.RaftStatus, Read, User, static s => new StatusRoutes(s).Replicas),
        new("/raft/ok-to-stop", Get, User, static s => new OkToStopRoute(s.Gateway, s.Options.Credentials).Answer),
        new("/time", Get, User, static s => new TimeRoute(s).Answer),
        new("/quotas", Get, User, static s => new InsightRoutes(s.Served, s.Options).ListQuotas),
        new("/traffic", Get, Records, static s => new InsightRoutes(s.Served, s.Options).ShowTraffic),
        new("/sizes", Get, Records, static s => new InsightRoutes(s.Served, s.Options).ShowSizes),
        new("/openapi/v1.json", Read, Open, static _ => StatusRoutes.SendOpenApi),

        // The console
        new(RoutePaths.Page, Read, Open, static s => new ConsoleRoutes(s).Answer),
        new("/console/{part}", Read, User, static s => new ConsoleRoutes(s).Answer),
        new("/console/keys", Get, Records, static s => new KeyTreeRoute(s.Served, s.Options).Answer),
        new("/console/report", Read, User, static s => new ReportRoutes(s).Report),
        new("/console/scale", Post, Operate, static s => new ReportRoutes(s).Scale),

        // Changes of the cluster
        new("/raft/join", Get | Post, Operate, AdminRoute.Of(AddNodeRoute.Parse)),
        new("/AddVoter/{address}/{id}", Get | Post, Operate, AdminRoute.Of(AddNodeRoute.ParsePath)),
        new("/raft/leave", Get | Post, Operate, AdminRoute.Of(RemoveNodeRoute.Parse)),
        new("/raft/plan-leave", Post, Operate, AdminRoute.Of(RemoveNodeRoute.ParseDryRun)),
        new("/raft/maintenance", Post, Operate, AdminRoute.Of(MaintenanceRoute.Parse)),
        new("/raft/transfer", Post, Operate, AdminRoute.Of(TransferRoute.Parse)),
        new("/raft/snapshot", Post, Operate, AdminRoute.Of(SnapshotRoute.Parse)),
        new("/raft/recover", Post, Operate, AdminRoute.Of(RecoverRoute.Parse)),
        new("/raft/finish-upgrade", Post, Operate, AdminRoute.Of(FinishUpgradeRoute.Parse)),
        new("/raft/renew-versions", Post, AllRecords, AdminRoute.Of(RenewVersionsRoute.Parse)),
        new("/raft/pause-placement", Post, Operate, AdminRoute.Of(PlacementRoute.ParsePause)),
        new("/raft/resume-placement", Post, Operate, AdminRoute.Of(PlacementRoute.ParseResume)),
        new("/config/mode", Put, Operate, AdminRoute.Of(ModeRoute.ParseAsync)),
        new("/config/ring", Put, Operate, AdminRoute.Of(RingRoute.ParseAsync)),
        new("/config/quota", Put | Delete, RoutePermission.Admin, AdminRoute.Of(QuotaRoute.ParseAsync)),
        new("/config/keyspace-events", Put, RoutePermission.Admin, AdminRoute.Of(KeyspaceEventsRoute.Parse)),
        new("/addshard", Get | Post, Operate, static s => new ShardRoutes(s.Served.Cluster.Changes).Add),
        new("/removeshard", Get | Post, Operate, static s => new ShardRoutes(s.Served.Cluster.Changes).Remove),

        // Backups and users
        new("/backup", Get | Put | Post | Delete, Backup, static s => new BackupRoutes(s).Answer),
        new("/users", Read | Put, ManageUsers, static s => new UserRoutes(s).AllUsers),
        new("/users/{name}", Put | Delete, ManageUsers, static s => new UserRoutes(s).OneUser),
        new("/users/{name}/token", Post | Delete, ManageUsers, static s => new UserRoutes(s).Tokens),
    ];

    /// <summary>Stands for every path that has no row.</summary>
    public static Route Unknown { get; } = new("unknown", None, Open, static _ => ServedRoutes.RefuseUnknownPath);

    /// <summary><see cref="Unknown"/>, followed by the rows.</summary>
    public static IReadOnlyList<Route> All { get; } = [Unknown, .. Rows.Select(static (row, index) => row with { Number = index + 1 })];

    private static readonly FrozenDictionary<string, Route>.AlternateLookup<ReadOnlySpan<char>> ByPath = All.Skip(1)
        .Where(static route => !route.Template.Contains('{', StringComparison.Ordinal))
        .ToFrozenDictionary(static route => route.Template, StringComparer.Ordinal)
        .GetAlternateLookup<ReadOnlySpan<char>>();

    // Patterns with a suffix come first, so that /users/{name} does not hide /users/{name}/token.
    private static readonly Pattern[] Patterns =
    [
        .. All.Where(static route => route.Template.Contains('{', StringComparison.Ordinal))
            .Select(static route => new Pattern(route))
            .OrderByDescending(static pattern => pattern.Suffix.Length),
    ];

    /// <summary>The route for a raw path, which is not decoded.</summary>
    public static Route Of(ReadOnlySpan<char> path)
    {
        if (ByPath.TryGetValue(path, out var route))
        {
            return route;
        }

        foreach (var pattern in Patterns)
        {
            if (pattern.Matches(path))
            {
                return pattern.Route;
            }
        }

        return Unknown;
    }

    /// <summary>Matches the text before the first and after the last brace of a template. The route's handler parses the rest.</summary>
    private sealed class Pattern(Route route)
    {
        private readonly string _prefix = route.Template[..route.Template.IndexOf('{', StringComparison.Ordinal)];

        public Route Route => route;

        public string Suffix { get; } = route.Template[(route.Template.LastIndexOf('}') + 1)..];

        public bool Matches(ReadOnlySpan<char> path) =>
            path.StartsWith(_prefix, StringComparison.Ordinal) && path[_prefix.Length..].EndsWith(Suffix, StringComparison.Ordinal);
    }
}
