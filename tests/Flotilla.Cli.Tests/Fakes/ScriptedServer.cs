using System.Collections.Concurrent;
using System.Globalization;
using System.Text;
using System.Web;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.Fakes;

/// <summary>
/// Describes a cluster with documents that the test has written: one of an earlier release, or one that stays in the middle of a change.
/// Only requests for records and for the time reach the node behind it.
/// </summary>
internal sealed class ScriptedServer : NodeProxy
{
    private ScriptedServer()
        : base(new SteppedCluster(nodes: 1, shards: 1, clock: null), node: 0, tls: null)
    {
    }

    public ConfigDocument Config { get; set; } = new([], []);

    public StatusDocument? Status { get; set; }

    public RaftStatusDocument? Raft { get; set; }

    /// <summary>The state of a shard for a backup without a backup snapshot.</summary>
    public Func<int, byte[]>? Backup { get; set; }

    /// <summary>Answers the method and query of each request for <c>/backup</c>. A null from it is 404.</summary>
    public Func<string, byte[]?>? BackupSnapshot { get; set; }

    /// <summary>The state of a change, one answer for each question. The last answer is repeated.</summary>
    public ConcurrentQueue<ChangeDocument> Changes { get; } = new();

    /// <summary>The answer when a shard is added or removed.</summary>
    public ShardLifeDocument Life { get; set; } = new(4, "joining", "n2", "shard 4 is created at n2");

    /// <summary>Answers all other routes with a text; null for 404.</summary>
    public Func<Seen, string?> Other { get; set; } = static _ => null;

    public static async Task<ScriptedServer> StartAsync()
    {
        var server = new ScriptedServer();
        await server.ListenAsync();
        return server;
    }

    protected override bool IsProbe(Seen seen) => seen.Path is "/livez" or "/time" || (seen.Path == "/status" && Status is null);

    protected override Task<HttpAnswer> AnswerAsync(Seen seen) =>
        seen.Key != "" || seen.Path is "/kv" or "/batch" or "/livez" or "/time"
            ? base.AnswerAsync(seen)
            : Task.FromResult(Describe(seen));

    private static string QueryOf(Seen seen) => seen.Target[seen.Path.Length..];

    private static int ShardOf(Seen seen) => int.Parse(HttpUtility.ParseQueryString(QueryOf(seen))["shard"]!, CultureInfo.InvariantCulture);

    private HttpAnswer Describe(Seen seen) => seen.Path switch
    {
        "/config" => HttpAnswer.Of(Config, DocumentsJson.Default.ConfigDocument),
        "/status" => Status is { } status ? HttpAnswer.Of(status, DocumentsJson.Default.StatusDocument) : new(404, []),
        "/raft/status" when Raft is { } raft => HttpAnswer.Of(raft, DocumentsJson.Default.RaftStatusDocument),
        "/readyz" => new(200, []),
        "/backup" when BackupSnapshot is { } view => view(seen.Method + QueryOf(seen)) is { } body ? new(200, body) : new(404, []),
        "/backup" when Backup is { } backup => new(200, backup(ShardOf(seen))),
        "/addshard" or "/removeshard" => HttpAnswer.Of(Life, DocumentsJson.Default.ShardLifeDocument),
        "/raft/pause-placement" or "/raft/resume-placement" or "/raft/renew-versions" or "/raft/maintenance" or "/raft/plan-leave" or
        "/raft/join" or "/raft/leave" or "/raft/transfer" or "/raft/snapshot" or "/raft/finish-upgrade" or "/config/mode" or "/config/ring"
            when NextChange() is { } change => HttpAnswer.Of(change, DocumentsJson.Default.ChangeDocument),
        _ => Other(seen) is { } text ? new(200, Encoding.UTF8.GetBytes(text)) : HttpAnswer.UnknownRoute,
    };

    private ChangeDocument? NextChange() => Changes.Count > 1 && Changes.TryDequeue(out var change) ? change : Changes.FirstOrDefault();
}
