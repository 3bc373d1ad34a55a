using System.Collections.Concurrent;
using System.Globalization;
using System.Text;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Flotilla.Testing.Servers;

/// <summary>A request that the fake server received.</summary>
public sealed record Seen(string Method, string Key, string Target, byte[] Body, IHeaderDictionary Headers)
{
    /// <summary>Whom the client's certificate names; null for a server without TLS.</summary>
    public ConnectionSecurity? Security { get; init; }
}

/// <summary>How a script changes the answer to a request.</summary>
public abstract record Twist
{
    /// <summary>Answers with this problem, and executes nothing.</summary>
    public sealed record Refuse(
        int Status, string Code, string? Leader = null, string? RetryAfter = null, long? LogTimeMs = null, string? Detail = null,
        IReadOnlyList<ShardChangeDocument>? Shards = null, string? Stretch = null) : Twist
    {
        /// <summary>Whether the answer says that the server no longer knows the outcome.</summary>
        public bool? Forgotten { get; init; }

        /// <summary>Whether the answer says that a retry does not help.</summary>
        public bool? Permanent { get; init; }
    }

    /// <summary>Closes the connection, with or without executing the request first.</summary>
    public sealed record Break(bool Apply) : Twist;

    /// <summary>Executes the request or not, and sends no answer, or only its beginning.</summary>
    public sealed record Hang(bool Apply, string? Begin = null) : Twist;

    /// <summary>Executes the request, but a proxy answers with a status and a page of its own.</summary>
    public sealed record Proxy(int Status) : Twist;

    /// <summary>Answers as usual and then closes the connection, like a node that is about to stop.</summary>
    public sealed record Leave : Twist;

    /// <summary>Answers when the task is done.</summary>
    public sealed record Wait(Task Until) : Twist;
}

/// <summary>
/// A server with the documented routes over an in-memory store, on a free loopback port. <see cref="Script"/> sees each request
/// first.
/// </summary>
public sealed class FakeServer : IAsyncDisposable
{
    /// <summary>The server refuses longer keys, as a real one does.</summary>
    public const int MaxKeyBytes = 4 << 10;

    /// <summary>Nobody may write this key.</summary>
    public const string ForbiddenKey = "forbidden";

    private readonly WebApplication _app;
    private readonly CancellationTokenSource _stop = new();
    private readonly SortedDictionary<string, (byte[] Value, int Version)> _records = new(StringComparer.Ordinal);
    private readonly Dictionary<string, (int Status, string? ETag, byte[] Body)> _kept = new(StringComparer.Ordinal);
    private readonly Lock _gate = new();
    private int _version;
    private int _issued;

    private FakeServer(WebApplication app) => _app = app;

    public HostPort Address { get; private set; }

    public string Url => $"http://{Address}";

    public ConcurrentQueue<Seen> Requests { get; } = new();

    public ConcurrentQueue<(string Key, string Value)> Applied { get; } = new();

    public Func<Seen, Twist?> Script { get; set; } = _ => null;

    /// <summary>False for a node of a release that has no batches yet.</summary>
    public bool HasBatches { get; set; } = true;

    public ConfigDocument Config { get; set; } = new([], []);

    public StatusDocument? Status { get; set; }

    public RaftStatusDocument? Raft { get; set; }

    /// <summary>
    /// The mode that the server reports for its shards, or null. In quorum and async it accepts only keys that it has issued in the
    /// present <see cref="Epoch"/>.
    /// </summary>
    public string? Mode { get; set; }

    /// <summary>The mode of the shard that holds a record, if it is not <see cref="Mode"/>.</summary>
    public Func<string, string?> ModeOf { get; set; } = static _ => null;

    /// <summary>The register epoch. Keys that were issued in another epoch have expired, and nothing was executed under them.</summary>
    public int Epoch { get; set; }

    /// <summary>The present stretch of the shards' logs.</summary>
    public string Stretch { get; set; } = "1.0";

    /// <summary>The state of a shard for a backup, or null.</summary>
    public Func<int, byte[]>? Backup { get; set; }

    /// <summary>Answers the method and query of a request for <c>/backup</c> instead. A null from it is 404.</summary>
    public Func<string, byte[]?>? BackupView { get; set; }

    /// <summary>The state of a change, one answer for each question. The last answer is repeated.</summary>
    public ConcurrentQueue<ChangeDocument> Changes { get; } = new();

    /// <summary>The answer when a shard is added or removed.</summary>
    public ShardLifeDocument Life { get; set; } = new(4, "joining", "n2", "shard 4 is created at n2");

    public int Count
    {
        get
        {
            lock (_gate)
            {
                return _records.Count;
            }
        }
    }

    /// <summary>Answers routes that this server does not have, with the body as text; null for 404.</summary>
    public Func<Seen, string?> Other { get; set; } = static _ => null;

    /// <summary>Called when a request begins to hang. The client waits for it then, so a test can move the client's clock.</summary>
    public Action Hanging { get; set; } = static () => { };

    public static async Task<FakeServer> StartAsync(Credentials? tls = null)
    {
        var server = new FakeServer(Loopback.Server(tls));
        server._app.Run(server.HandleAsync);
        await server._app.StartAsync();
        server.Address = new HostPort("127.0.0.1", new Uri(server._app.Urls.First()).Port);
        return server;
    }

    public string? Get(string key)
    {
        lock (_gate)
        {
            return _records.TryGetValue(key, out var record) ? Encoding.UTF8.GetString(record.Value) : null;
        }
    }

    public void Set(string key, byte[] value)
    {
        lock (_gate)
        {
            _records[key] = (value, ++_version);
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _app.DisposeAsync();
        _stop.Dispose();
    }

    private async Task HandleAsync(HttpContext context)
    {
        var target = context.Features.Get<IHttpRequestFeature>()!.RawTarget;
        using var body = new MemoryStream();
        await context.Request.Body.CopyToAsync(body);
        var path = target.Split('?')[0];
        var key = path.StartsWith("/kv/", StringComparison.Ordinal) ? Uri.UnescapeDataString(path[4..]) : "";
        if (context.Request.Query["keyBase64"] is [{ } base64])
        {
            key = Encoding.UTF8.GetString(Convert.FromBase64String(base64));
        }

        if (path == "/batch" && HasBatches)
        {
            await FakeBatch.AnswerAsync(context, body.ToArray(), HandleAsync);
            return;
        }

        if ((path == "/status" && Status is null) || path == "/livez")
        {
            context.Response.StatusCode = 404;
            return;
        }

        var seen = new Seen(
            context.Request.Method, key, target, body.ToArray(),
            new HeaderDictionary(context.Request.Headers.ToDictionary(StringComparer.OrdinalIgnoreCase)))
        {
            Security = context.Features.Get<ConnectionSecurity>(),
        };
        Requests.Enqueue(seen);
        if (Encoding.UTF8.GetByteCount(key) > MaxKeyBytes)
        {
            await ProblemAsync(context, new Twist.Refuse(413, "too_large", Detail: "the key is too long"));
            return;
        }

        if (key is ForbiddenKey)
        {
            await ProblemAsync(context, new Twist.Refuse(403, "forbidden"));
            return;
        }

        if (path == "/backup" && BackupView is { } view)
        {
            var answer = view(context.Request.Method + context.Request.QueryString.Value);
            context.Response.StatusCode = answer is null ? 404 : 200;
            await context.Response.Body.WriteAsync(answer);
            return;
        }

        if (path == "/backup" && Backup is { } backup)
        {
            await context.Response.Body.WriteAsync(backup(int.Parse(context.Request.Query["shard"]!, CultureInfo.InvariantCulture)));
            return;
        }

        var mode = ModeOf(seen.Key) ?? Mode;
        if (mode is not null)
        {
            context.Response.Headers["Flotilla-Mode"] = mode;
        }

        if (context.Request.Query["prepare"] == "true" && Script(seen) is null)
        {
            var stretch = mode is "quorum" or "async" ? $"issued:{Epoch}" : $"flotilla:log:{Stretch}";
            var issued = new PreparedResponse(key, null, $"{stretch}:{Interlocked.Increment(ref _issued)}");
            await JsonAsync(context, issued, DocumentsJson.Default.PreparedResponse);
            return;
        }

        switch (WrongKey(seen) ?? Script(seen))
        {
            case Twist.Refuse refuse:
                if (refuse.RetryAfter is { } seconds)
                {
                    context.Response.Headers.RetryAfter = seconds;
                }

                await ProblemAsync(context, refuse);
                return;
            case Twist.Break broken:
                if (broken.Apply)
                {
                    _ = Execute(seen, context);
                }

                context.Abort();
                return;
            case Twist.Hang hang:
                if (hang.Apply)
                {
                    _ = Execute(seen, context);
                }

                if (hang.Begin is { } begin)
                {
                    await context.Response.WriteAsync(begin);
                }

                Hanging();
                await Task.WhenAny(Task.Delay(Timeout.Infinite, _stop.Token), Task.Delay(Timeout.Infinite, context.RequestAborted));
                context.Abort();
                return;
            case Twist.Proxy proxy:
                var unseen = new DefaultHttpContext();
                unseen.Request.Headers["Idempotency-Key"] = seen.Headers["Idempotency-Key"];
                await Execute(seen, unseen);
                context.Response.StatusCode = proxy.Status;
                await context.Response.WriteAsync("<html>no healthy upstream</html>");
                return;
            case Twist.Leave:
                context.Response.Headers.Connection = "close";
                break;
            case Twist.Wait wait:
                await wait.Until;
                break;
            default:
                break;
        }

        await Execute(seen, context);
    }

    // Like the store, remembers what was executed under a key. Once the log time has passed the key's end, nothing more is executed
    // under it.
    private Twist.Refuse? WrongKey(Seen seen)
    {
        var key = seen.Headers["Idempotency-Key"].ToString();
        lock (_gate)
        {
            if (key.Length == 0 || _kept.ContainsKey(key.Split(';')[0]))
            {
                return null;
            }
        }

        if (key.StartsWith("issued:", StringComparison.Ordinal))
        {
            return key.StartsWith($"issued:{Epoch}:", StringComparison.Ordinal) ? null : new Twist.Refuse(409, "key_expired");
        }

        if ((ModeOf(seen.Key) ?? Mode) is "quorum" or "async")
        {
            var isCarried = key.StartsWith("flotilla:log:", StringComparison.Ordinal) && seen.Method is "PUT" or "DELETE"
                && !seen.Headers.ContainsKey("If-Match") && !seen.Headers.ContainsKey("If-None-Match");
            return new Twist.Refuse(
                409,
                isCarried || seen.Headers.ContainsKey("Idempotency-Retry")
                    ? "key_expired"
                    : "unsupported_in_mode");
        }

        return !key.StartsWith("flotilla:log:", StringComparison.Ordinal)
            || key.StartsWith($"flotilla:log:{Stretch}:", StringComparison.Ordinal)
                ? null
                : new Twist.Refuse(409, "key_expired", Stretch: Stretch);
    }

    /// <summary>Executes a request. A retry under the same key gets the first answer.</summary>
    private async Task Execute(Seen seen, HttpContext context)
    {
        var name = context.Request.Headers["Idempotency-Key"].ToString().Split(';')[0];
        if (name.Length == 0)
        {
            await Carry(seen, context);
            return;
        }

        bool known;
        (int Status, string? ETag, byte[] Body) kept;
        lock (_gate)
        {
            known = _kept.TryGetValue(name, out kept);
            if (!known)
            {
                // Buffers the whole answer under the lock, so that two identical requests at the same time are executed once.
                var wire = context.Response.Body;
                using var answer = new MemoryStream();
                context.Response.Body = answer;
                Carry(seen, context).GetAwaiter().GetResult();
                context.Response.Body = wire;
                kept = (context.Response.StatusCode, context.Response.Headers.ETag, answer.ToArray());
                _kept.Add(name, kept);
            }
        }

        if (known)
        {
            context.Response.StatusCode = kept.Status;
            context.Response.Headers.ETag = kept.ETag;
        }

        await context.Response.Body.WriteAsync(kept.Body);
    }

    private Task Carry(Seen seen, HttpContext context)
    {
        if (key(seen).Length == 0)
        {
            return seen.Target.Split('?')[0] switch
            {
                "/kv" => ListAsync(context),
                "/config" => JsonAsync(context, Config, DocumentsJson.Default.ConfigDocument),
                "/status" when Status is { } status => JsonAsync(context, status, DocumentsJson.Default.StatusDocument),
                "/raft/status" when Raft is { } raft => JsonAsync(context, raft, DocumentsJson.Default.RaftStatusDocument),
                "/readyz" => Task.CompletedTask,
                "/addshard" or "/removeshard" => JsonAsync(context, Life, DocumentsJson.Default.ShardLifeDocument),
                "/raft/join" or "/raft/leave" or "/raft/transfer"
                    or "/raft/snapshot" or "/raft/finish-upgrade" or "/config/mode" or "/config/ring"
                    when (Changes.Count > 1 ? Changes.TryDequeue(out var change) : Changes.TryPeek(out change)) =>
                    JsonAsync(context, change, DocumentsJson.Default.ChangeDocument),
                _ when Other(seen) is { } text => context.Response.WriteAsync(text),
                _ => ProblemAsync(context, new Twist.Refuse(404, "unknown_route")),
            };
        }

        lock (_gate)
        {
            var found = _records.TryGetValue(seen.Key, out var record);
            var ifMatch = context.Request.Headers.IfMatch.ToString().Trim('"');
            if ((ifMatch.Length > 0 && (!found || ifMatch != $"1.0.{record.Version}.0"))
                || (context.Request.Headers.IfNoneMatch == "*" && found))
            {
                return ProblemAsync(context, new Twist.Refuse(412, "version_mismatch"), found ? $"1.0.{record.Version}.0" : null);
            }

            switch (seen.Method)
            {
                case "PUT":
                    var value = seen.Body;
                    if (context.Request.ContentType == "application/json")
                    {
                        var put = JsonSerializer.Deserialize(seen.Body, DocumentsJson.Default.PutRequest)!;
                        value = put.ValueBase64 is { } base64 ? Convert.FromBase64String(base64) : Encoding.UTF8.GetBytes(put.Value!);
                    }

                    _records[seen.Key] = (value, ++_version);
                    Applied.Enqueue((seen.Key, Encoding.UTF8.GetString(value)));
                    context.Response.Headers.ETag = $"\"1.0.{_version}.0\"";
                    return JsonAsync(context, new PutResponse(seen.Key, null, $"1.0.{_version}.0"), DocumentsJson.Default.PutResponse);
                case "POST":
                    var delta = JsonDocument.Parse(seen.Body).RootElement.GetProperty("increment").GetInt64();
                    var sum = (found ? long.Parse(Encoding.UTF8.GetString(record.Value)) : 0) + delta;
                    _records[seen.Key] = (Encoding.UTF8.GetBytes($"{sum}"), ++_version);
                    Applied.Enqueue((seen.Key, $"{sum}"));
                    return JsonAsync(
                        context,
                        new RecordDocument(seen.Key, null, $"{sum}", null, $"1.0.{_version}.0"),
                        DocumentsJson.Default.RecordDocument);
                case "DELETE":
                    Applied.Enqueue((seen.Key, ""));
                    return JsonAsync(
                        context,
                        new DeleteResponse(seen.Key, null, _records.Remove(seen.Key)),
                        DocumentsJson.Default.DeleteResponse);
                case "GET" when !found:
                    return ProblemAsync(context, new Twist.Refuse(404, "not_found"));
                default:
                    context.Response.Headers.ETag = $"\"1.0.{record.Version}.0\"";
                    return context.Response.Body.WriteAsync(record.Value).AsTask();
            }
        }

        static string key(Seen seen) => seen.Key;
    }

    private Task ListAsync(HttpContext context)
    {
        if (context.Request.Query["keys"].ToString() is { Length: > 0 } keys)
        {
            lock (_gate)
            {
                var found = keys.Split(',').ToLookup(_records.ContainsKey);
                var records = found[true]
                    .Select(key =>
                        new RecordDocument(key, null, Encoding.UTF8.GetString(_records[key].Value), null, $"1.0.{_records[key].Version}.0"))
                    .ToList();
                return JsonAsync(
                    context,
                    new TogetherResponse(records, [.. found[false].Select(static key => new KeyDocument(key, null))]),
                    DocumentsJson.Default.TogetherResponse);
            }
        }

        var prefix = context.Request.Query["prefix"].ToString();
        var from = context.Request.Query["cursor"].ToString();
        var limit = int.Parse(context.Request.Query["limit"].ToString());
        List<KeyValuePair<string, (byte[] Value, int Version)>> page;
        lock (_gate)
        {
            page = _records
                .Where(r => r.Key.StartsWith(prefix, StringComparison.Ordinal) && string.CompareOrdinal(r.Key, from) >= 0)
                .Take(limit + 1)
                .ToList();
        }

        var items = page.Take(limit).Select(r => System.Text.Unicode.Utf8.IsValid(r.Value.Value)
            ? new RecordDocument(r.Key, null, Encoding.UTF8.GetString(r.Value.Value), null, $"1.0.{r.Value.Version}.0")
            : new RecordDocument(r.Key, null, null, Convert.ToBase64String(r.Value.Value), $"1.0.{r.Value.Version}.0")).ToList();
        return JsonAsync(context, new ListResponse(items, page.Count > limit ? page[^1].Key : null), DocumentsJson.Default.ListResponse);
    }

    private static Task ProblemAsync(HttpContext context, Twist.Refuse refuse, string? version = null)
    {
        var (status, code, leader, _, logTimeMs, detail, shards, stretch) = refuse;
        context.Response.StatusCode = status;
        var hint = leader is null ? null : new LeaderHint("n2", leader);
        var problem = new Problem(
            $"urn:flotilla:problem:{code}", code, status, detail ?? $"scripted {code}", code, hint, version, logTimeMs, shards,
            Stretch: stretch);
        problem = problem with { Forgotten = refuse.Forgotten, Permanent = refuse.Permanent };
        return JsonAsync(context, problem, DocumentsJson.Default.Problem);
    }

    private static Task JsonAsync<T>(HttpContext context, T document, System.Text.Json.Serialization.Metadata.JsonTypeInfo<T> type)
    {
        context.Response.ContentType = context.Response.StatusCode < 400 ? "application/json" : "application/problem+json";
        return context.Response.WriteAsync(JsonSerializer.Serialize(document, type));
    }
}
