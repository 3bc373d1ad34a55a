using System.Globalization;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>
/// A client for a Flotilla cluster, over HTTP. It keeps connections, switches to another endpoint if one fails, and retries
/// requests. Thread-safe; create one per cluster and keep it.
/// </summary>
/// <remarks>
/// <para>The client retries a write whose outcome is unknown (broken connection, timeout, 504) until
/// <see cref="FlotillaClientOptions.Timeout"/>, at another endpoint if there is one. All attempts carry the same
/// <c>Idempotency-Key</c>, which the client generates for each call (<see cref="FlotillaClientOptions.ExactlyOnce"/>). So a write
/// takes effect once, and increments and conditional writes return the result of that one execution. If the outcome is still
/// unknown at the end, the call returns <see cref="CallOutcome.Unknown"/>. Another call is then a new write with a new
/// key.</para>
/// <para>Failures are returned as outcomes, not thrown. A cancelled call throws <see cref="OperationCanceledException"/> if it
/// was a read or nothing was sent. A cancelled write that may have been sent returns <see cref="CallOutcome.Unknown"/> with the
/// code <c>interrupted</c>.</para>
/// </remarks>
public sealed partial class FlotillaClient : IDisposable
{
    private readonly RequestSender _sender;
    private readonly FlotillaClientOptions _options;
    private readonly AutoBatcher? _batcher;

    /// <summary>Creates a client. It connects at the first call.</summary>
    public FlotillaClient(FlotillaClientOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        _options = options;
        _sender = new RequestSender(options);
        _batcher = options.AutoBatch ? new AutoBatcher(this, _sender, options) : null;
    }

    /// <summary>The options with which the client was created.</summary>
    public FlotillaClientOptions Options => _options;

    /// <summary>Writes a value, if the conditions in <paramref name="options"/> hold.</summary>
    public ValueTask<WriteResult> PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options = null, CancellationToken cancel = default) =>
        _batcher is null
            ? PutAsync(key, value, options, 0, cancel)
            : WriteAsync(_batcher.SendAsync(BatchCommand.Put(key, value, options), cancel));

    /// <summary>
    /// A put within a call that began at <paramref name="started"/> (a timestamp of the client's clock); 0
    /// for now.
    /// </summary>
    internal ValueTask<WriteResult> PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options, long started, CancellationToken cancel)
    {
        return _sender.SendAsync(
            PutOf(key, value, options),
            static response => new WriteResult(
                CallOutcome.Ok,
                response.ETag ?? JsonSerializer.Deserialize(response.Body.Span, DocumentsJson.Default.PutResponse)?.Version,
                null),
            static (outcome, error, version) => new WriteResult(outcome, version, error),
            cancel,
            started);
    }

    /// <summary>
    /// Adds idempotency keys from a backup of another cluster, so that retries of their writes are not executed again here.
    /// </summary>
    /// <param name="key">Any key of the slot to which the idempotency keys belong. Its record does not change.</param>
    /// <param name="keys">The idempotency keys, as the backup contains them.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<WriteResult> PutIdempotencyKeysAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> keys, CancellationToken cancel = default) => _sender.SendAsync(
        new KvRequest
        {
            Method = "PUT",
            Key = key,
            Body = keys,
            ContentType = "application/vnd.flotilla.idempotency-keys",
            IsRepeatable = true,
        },
        static response => new WriteResult(CallOutcome.Ok, response.ETag, null),
        static (outcome, error, version) => new WriteResult(outcome, version, error),
        cancel);

    /// <summary>
    /// Reads a value: linearizable or, with <paramref name="stale"/>, from the state of the node that is asked, which may be old.
    /// </summary>
    public ValueTask<GetResult> GetAsync(ReadOnlyMemory<byte> key, bool stale = false, CancellationToken cancel = default) =>
        _batcher is null || stale ? GetAsync(key, stale, 0, cancel) : ReadAsync(_batcher.SendAsync(BatchCommand.Get(key), cancel));

    /// <summary>As <see cref="PutAsync(ReadOnlyMemory{byte}, ReadOnlyMemory{byte}, PutOptions?, long, CancellationToken)"/>.</summary>
    internal ValueTask<GetResult> GetAsync(ReadOnlyMemory<byte> key, bool stale, long started, CancellationToken cancel) =>
        _sender.SendAsync(
        new KvRequest { Method = "GET", Key = key, Stale = stale, RawAnswer = true },
        static response => new GetResult(CallOutcome.Ok, response.Body.ToArray(), response.ETag, null) { Type = response.ValueType },
        static (outcome, error, version) => new GetResult(outcome, default, version, error),
        cancel,
        started);

    /// <summary>
    /// Deletes a record, or only the version <paramref name="ifVersion"/> of it. <see cref="CallOutcome.NotFound"/> if there was
    /// none.
    /// </summary>
    public ValueTask<WriteResult> DeleteAsync(ReadOnlyMemory<byte> key, string? ifVersion = null, CancellationToken cancel = default) =>
        _batcher is null
            ? DeleteAsync(key, ifVersion, 0, cancel)
            : WriteAsync(_batcher.SendAsync(BatchCommand.Delete(key, ifVersion), cancel));

    /// <summary>As <see cref="PutAsync(ReadOnlyMemory{byte}, ReadOnlyMemory{byte}, PutOptions?, long, CancellationToken)"/>.</summary>
    internal ValueTask<WriteResult> DeleteAsync(ReadOnlyMemory<byte> key, string? ifVersion, long started, CancellationToken cancel) =>
        _sender.SendAsync(
        new KvRequest { Method = "DELETE", Key = key, IfMatch = ifVersion },
        static response => JsonSerializer.Deserialize(response.Body.Span, DocumentsJson.Default.DeleteResponse) is { Deleted: false }
            ? new WriteResult(CallOutcome.NotFound, null, new CallError("not_found", "there was no such record", 200))
            : new WriteResult(CallOutcome.Ok, null, null),
        static (outcome, error, version) => new WriteResult(outcome, version, error),
        cancel,
        started);

    /// <summary>Reads one page of the records whose keys begin with <paramref name="prefix"/>, in key order.</summary>
    /// <param name="prefix">The prefix; empty for all records.</param>
    /// <param name="limit">The most records in the page, 1 to 10,000.</param>
    /// <param name="cursor">The cursor of the previous page; null for the first page.</param>
    /// <param name="cancel">Cancels the call.</param>
    public async ValueTask<DocumentResult<ListResponse>> ListAsync(
        ReadOnlyMemory<byte> prefix, int limit, string? cursor = null, CancellationToken cancel = default)
    {
        var path = $"/kv?prefix={KvRequest.EscapeQuery(prefix.Span)}&limit={limit}";
        var page = await DocumentAsync(
            cursor is null ? path : $"{path}&cursor={Uri.EscapeDataString(cursor)}", DocumentsJson.Default.ListResponse, cancel);
        return page.Document is { Items: null }
            ? new DocumentResult<ListResponse>(
                CallOutcome.Failed, null, new CallError("bad_answer", "the page has no items: is this a Flotilla node?", 200))
            : page;
    }

    /// <summary>
    /// Reads several records from one state. Missing records are listed in <see cref="TogetherResponse.Missing"/>. All keys must
    /// belong to one shard, like keys with the same hash tag; otherwise the call fails with <c>cross_shard</c>.
    /// </summary>
    /// <param name="keys">1 to 1000 keys.</param>
    /// <param name="stale">Reads from the state of the node that is asked, which may be old.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<TogetherResponse>> GetManyAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, bool stale = false, CancellationToken cancel = default) => DocumentAsync(
        $"/kv?keys={string.Join(',', keys.Select(static key => KvRequest.EscapeQuery(key.Span)))}{(stale ? "&consistency=stale" : "")}",
        DocumentsJson.Default.TogetherResponse,
        cancel);

    /// <summary>Reads all pages, one after the other. Ends after the first page that failed.</summary>
    public async IAsyncEnumerable<DocumentResult<ListResponse>> ScanAsync(
        ReadOnlyMemory<byte> prefix, int pageSize = 1000, [EnumeratorCancellation] CancellationToken cancel = default)
    {
        string? cursor = null;
        do
        {
            var page = await ListAsync(prefix, pageSize, cursor, cancel);
            yield return page;
            cursor = page.Document?.Cursor;
        }
        while (cursor is not null);
    }

    /// <summary>Adds to a decimal integer. A missing record counts as 0. Retries never add twice.</summary>
    public ValueTask<IncrementResult> IncrementAsync(ReadOnlyMemory<byte> key, long delta = 1, CancellationToken cancel = default) =>
        _batcher is null ? IncrementAsync(key, delta, 0, cancel) : AddAsync(_batcher.SendAsync(BatchCommand.Increment(key, delta), cancel));

    /// <summary>As <see cref="PutAsync(ReadOnlyMemory{byte}, ReadOnlyMemory{byte}, PutOptions?, long, CancellationToken)"/>.</summary>
    internal ValueTask<IncrementResult> IncrementAsync(ReadOnlyMemory<byte> key, long delta, long started, CancellationToken cancel) =>
        _sender.SendAsync(
        new KvRequest
        {
            Method = "POST",
            Key = key,
            Body = Encoding.ASCII.GetBytes($"{{\"increment\":{delta}}}"),
            ContentType = KvRequest.Json,
        },
        static response => long.TryParse(
            JsonSerializer.Deserialize(response.Body.Span, DocumentsJson.Default.RecordDocument)?.Value,
            NumberStyles.AllowLeadingSign,
            CultureInfo.InvariantCulture,
            out var value)
            ? new IncrementResult(CallOutcome.Ok, value, null)
            : new IncrementResult(CallOutcome.Unknown, 0, new CallError("bad_answer", "the answer has no number", response.Status)),
        static (outcome, error, _) => new IncrementResult(outcome, 0, error),
        cancel,
        started);

    /// <summary>The state of the node that is asked: <c>GET /status</c>.</summary>
    public ValueTask<DocumentResult<StatusDocument>> StatusAsync(CancellationToken cancel = default) =>
        DocumentAsync("/status", DocumentsJson.Default.StatusDocument, cancel);

    /// <summary>The nodes and shards of the cluster: <c>GET /config</c>.</summary>
    public ValueTask<DocumentResult<ConfigDocument>> ConfigAsync(CancellationToken cancel = default) =>
        DocumentAsync("/config", DocumentsJson.Default.ConfigDocument, cancel);

    /// <summary>The replicas of the node that is asked: <c>GET /raft/status</c>. Give the client that node as its only endpoint.</summary>
    public ValueTask<DocumentResult<RaftStatusDocument>> RaftStatusAsync(CancellationToken cancel = default) =>
        DocumentAsync("/raft/status", DocumentsJson.Default.RaftStatusDocument, cancel);

    /// <summary>
    /// The replicas of <paramref name="node"/>: <c>GET /raft/status?node=…</c>. Any node can be asked. A node of an earlier
    /// release returns its own replicas instead; <see cref="RaftStatusDocument.Node"/> names the node that they belong to.
    /// </summary>
    public ValueTask<DocumentResult<RaftStatusDocument>> RaftStatusOfAsync(string node, CancellationToken cancel = default) =>
        DocumentAsync($"/raft/status?node={Uri.EscapeDataString(node)}", DocumentsJson.Default.RaftStatusDocument, cancel);

    /// <summary>Whether the node that is asked is ready (<c>/readyz</c>). If it is not, the client asks again until its timeout.</summary>
    public async ValueTask<bool> IsReadyAsync(CancellationToken cancel = default) => await _sender.SendAsync(
        new KvRequest { Method = "GET", Path = "/readyz" }, static _ => true, static (_, _, _) => false, cancel);

    /// <summary>
    /// Adds a node to shards, first as a learner and then as a voter: <c>POST /raft/join</c>. If this takes longer than
    /// <paramref name="wait"/>, it continues in the cluster. Call again to learn the state.
    /// </summary>
    /// <param name="node">The node's id. The node must run and belong to this cluster.</param>
    /// <param name="address">The node's RPC address.</param>
    /// <param name="shard">The shard; null for all shards.</param>
    /// <param name="wait">How long the server waits, at most 30 s. Must be shorter than
    /// <see cref="FlotillaClientOptions.ReadAttemptTimeout"/>.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> AddNodeAsync(
        string node, HostPort address, int? shard, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync(
            "join", $"nodeid={Uri.EscapeDataString(node)}&addr={Uri.EscapeDataString(address.ToString())}&{ShardOf(shard)}", wait, cancel);

    /// <summary>Removes a node from its shards: <c>POST /raft/leave</c>. Otherwise like <see cref="AddNodeAsync"/>.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> RemoveNodeAsync(
        string node, int? shard, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("leave", $"nodeid={Uri.EscapeDataString(node)}&{ShardOf(shard)}", wait, cancel);

    /// <summary>
    /// Removes a node from all shards, and refuses every certificate of this name that was made until now, as soon as every shard has a
    /// majority without the node. <see cref="ChangeDocument.Revoked"/> says whether that has happened. Otherwise like
    /// <see cref="AddNodeAsync"/>.
    /// </summary>
    public ValueTask<DocumentResult<ChangeDocument>> RemoveNodeAndRevokeAsync(
        string node, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("leave", $"nodeid={Uri.EscapeDataString(node)}&{ShardOf(null)}&revoke=true", wait, cancel);

    /// <summary>
    /// Makes another voter the leader of a shard: <c>POST /raft/transfer</c>. If <paramref name="node"/> is null, this is the
    /// voter with the most complete log. Otherwise like <see cref="AddNodeAsync"/>.
    /// </summary>
    public ValueTask<DocumentResult<ChangeDocument>> TransferLeadershipAsync(
        int shard, string? node, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("transfer", node is null ? ShardOf(shard) : $"nodeid={Uri.EscapeDataString(node)}&{ShardOf(shard)}", wait, cancel);

    /// <summary>Adds a shard: <c>GET /addshard</c>. Slots then move to it.</summary>
    /// <param name="shard">The shard's number. It must never have been used before.</param>
    /// <param name="address">The HTTP or RPC address of the node that creates the shard; null for the node with the fewest
    /// replicas.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ShardLifeDocument>> AddShardAsync(
        int shard, HostPort? address, CancellationToken cancel = default) => DocumentAsync(
        address is null
            ? $"/addshard?shardID={shard}"
            : $"/addshard?shardID={shard}&shardAddress={Uri.EscapeDataString(address.Value.ToString())}",
        DocumentsJson.Default.ShardLifeDocument,
        cancel);

    /// <summary>Removes a shard: <c>GET /removeshard</c>. Its slots first move to other shards.</summary>
    public ValueTask<DocumentResult<ShardLifeDocument>> RemoveShardAsync(int shard, CancellationToken cancel = default) =>
        DocumentAsync($"/removeshard?shardID={shard}", DocumentsJson.Default.ShardLifeDocument, cancel);

    /// <summary>Changes the mode of shards: <c>PUT /config/mode</c>. Otherwise like <see cref="AddNodeAsync"/>.</summary>
    /// <param name="mode"><c>raft</c>, <c>sync</c>, <c>chain</c>, <c>quorum</c> or <c>async</c>.</param>
    /// <param name="shard">The shard; null for all shards.</param>
    /// <param name="force">Leaves mode async even if some voters do not answer. Writes that only these voters have are lost.</param>
    /// <param name="wait">How long the server waits for the switch before it answers.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> SetModeAsync(
        string mode, int? shard, bool force, TimeSpan wait, CancellationToken cancel = default) => ChangeAsync(
        new KvRequest
        {
            Method = "PUT",
            Path = string.Create(CultureInfo.InvariantCulture, $"/config/mode?waitSeconds={wait.TotalSeconds:0.###}"),
            Body = JsonSerializer.SerializeToUtf8Bytes(
                new ModeRequest(mode, shard is { } number ? [number] : null, force ? true : null), DocumentsJson.Default.ModeRequest),
            ContentType = KvRequest.Json,
            IsRepeatable = true,
        },
        cancel);

    /// <summary>
    /// Changes the version of the ring, or pauses and resumes the moves of slots: <c>PUT /config/ring</c>. Otherwise like
    /// <see cref="AddNodeAsync"/>.
    /// </summary>
    /// <param name="version">The new version; null to keep the present one.</param>
    /// <param name="paused">True: shards begin no moves. False: they do. Null: no change.</param>
    /// <param name="wait">How long the server waits for moving slots before it answers.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> SetRingAsync(
        int? version, bool? paused, TimeSpan wait, CancellationToken cancel = default) => ChangeAsync(
        new KvRequest
        {
            Method = "PUT",
            Path = string.Create(CultureInfo.InvariantCulture, $"/config/ring?waitSeconds={wait.TotalSeconds:0.###}"),
            Body = JsonSerializer.SerializeToUtf8Bytes(
                new RingRequest(version, paused), DocumentsJson.Default.RingRequest),
            ContentType = KvRequest.Json,
            IsRepeatable = true,
        },
        cancel);

    /// <summary>Makes leaders take snapshots: <c>POST /raft/snapshot</c>. Otherwise like <see cref="AddNodeAsync"/>.</summary>
    public ValueTask<DocumentResult<ChangeDocument>> SnapshotAsync(int? shard, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("snapshot", ShardOf(shard), wait, cancel);

    /// <summary>
    /// Recovers a shard that has lost its majority for good: <c>POST /raft/recover</c>. Data that only the lost nodes had is
    /// lost. Otherwise like <see cref="AddNodeAsync"/>.
    /// </summary>
    /// <param name="shard">The shard.</param>
    /// <param name="confirm">False changes nothing: the answer says what would be done and lost.</param>
    /// <param name="wait">How long the server waits until the shard has a leader.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> RecoverAsync(
        int shard, bool confirm, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("recover", $"{ShardOf(shard)}&confirm={(confirm ? "true" : "false")}", wait, cancel);

    /// <summary>
    /// Carries out the recovery that <see cref="RecoverAsync"/> has shown without <c>confirm</c>. It is refused if the survivors or their
    /// logs are others now.
    /// </summary>
    /// <param name="shard">The shard.</param>
    /// <param name="plan">The <see cref="ShardChangeDocument.Plan"/> of that answer.</param>
    /// <param name="wait">How long the server waits until the shard has a leader.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> ConfirmRecoveryAsync(
        int shard, string plan, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("recover", $"{ShardOf(shard)}&confirm=true&plan={Uri.EscapeDataString(plan)}", wait, cancel);

    /// <summary>
    /// Begins new versions in every shard, so that none repeats that a client holds from a lost cluster, and ends all watches:
    /// <c>POST /raft/renew-versions</c>. Call it before you write data of that cluster. Otherwise like <see cref="AddNodeAsync"/>.
    /// </summary>
    /// <param name="above">The highest second number of the versions in that data, or 0.</param>
    /// <param name="wait">How long the server waits until it is done.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ChangeDocument>> RenewVersionsAsync(
        uint above, TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("renew-versions", string.Create(CultureInfo.InvariantCulture, $"above={above}"), wait, cancel);

    /// <summary>
    /// Finishes an upgrade: <c>POST /raft/finish-upgrade</c>. Nodes of earlier releases can't take part afterwards. Otherwise
    /// like <see cref="AddNodeAsync"/>.
    /// </summary>
    public ValueTask<DocumentResult<ChangeDocument>> FinishUpgradeAsync(TimeSpan wait, CancellationToken cancel = default) =>
        ChangeAsync("finish-upgrade", ShardOf(null), wait, cancel);

    /// <inheritdoc/>
    public void Dispose()
    {
        _batcher?.Dispose();
        _sender.Dispose();
    }

    private static KvRequest PutOf(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options)
    {
        var request = new KvRequest
        {
            Method = "PUT",
            Key = key,
            Body = value,
            IfMatch = options?.IfVersion,
            IfAbsent = options?.IfAbsent ?? false,
        };
        if (options?.TimeToLive is { } life)
        {
            // Only the JSON form of the body can contain a time to live.
            var document = TryText(value.Span, out var text)
                ? new PutRequest(text, null, life.TotalSeconds)
                : new PutRequest(null, Convert.ToBase64String(value.Span), life.TotalSeconds);
            request = request with
            {
                Body = JsonSerializer.SerializeToUtf8Bytes(document, DocumentsJson.Default.PutRequest),
                ContentType = KvRequest.Json,
            };
        }

        return request;
    }

    private static string ShardOf(int? shard) =>
        string.Create(CultureInfo.InvariantCulture, $"shard={(shard is { } number ? number : "all")}");

    private ValueTask<DocumentResult<ChangeDocument>> ChangeAsync(
        string what, string fields, TimeSpan wait, CancellationToken cancel) => DocumentAsync(
        string.Create(CultureInfo.InvariantCulture, $"/raft/{what}?{fields}&waitSeconds={wait.TotalSeconds:0.###}"),
        DocumentsJson.Default.ChangeDocument,
        cancel,
        isChange: true);

    private ValueTask<DocumentResult<ChangeDocument>> ChangeAsync(KvRequest request, CancellationToken cancel) =>
        DocumentAsync(request, DocumentsJson.Default.ChangeDocument, cancel);

    private ValueTask<DocumentResult<T>> DocumentAsync<T>(
        string path, System.Text.Json.Serialization.Metadata.JsonTypeInfo<T> type, CancellationToken cancel, bool isChange = false)
        where T : class =>
            DocumentAsync(new KvRequest { Method = isChange ? "POST" : "GET", Path = path, IsRepeatable = isChange }, type, cancel);

    private ValueTask<DocumentResult<T>> DocumentAsync<T>(
        KvRequest request, System.Text.Json.Serialization.Metadata.JsonTypeInfo<T> type, CancellationToken cancel)
        where T : class => _sender.SendAsync(
            request,
            response => JsonSerializer.Deserialize(response.Body.Span, type) is { } document
                ? new DocumentResult<T>(CallOutcome.Ok, document, null)
                : new DocumentResult<T>(CallOutcome.Failed, null, new CallError("bad_answer", "the answer is empty", response.Status)),
            static (outcome, error, _) => new DocumentResult<T>(outcome, null, error),
            cancel);

    private static bool TryText(ReadOnlySpan<byte> bytes, out string text)
    {
        text = "";
        if (!System.Text.Unicode.Utf8.IsValid(bytes))
        {
            return false;
        }

        text = Encoding.UTF8.GetString(bytes);
        return true;
    }
}
