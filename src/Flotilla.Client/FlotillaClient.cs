using System.Globalization;
using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Json;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>The low-level HTTP client of a Flotilla cluster, which reports failures as results instead of exceptions. It pools connections,
/// fails over between endpoints and retries requests. Thread-safe; create one instance for each cluster and reuse it.</summary>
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
/// <para>A change of the cluster or its users is retried after a lost answer only if repeating it does no harm. Unless a retry succeeds,
/// its outcome is <see cref="CallOutcome.Unknown"/>. Cancelling such a repeatable change throws, and the change may continue.</para>
/// </remarks>
public sealed partial class FlotillaClient : IDisposable
{
    private readonly RequestSender _sender;
    private readonly FlotillaClientOptions _options;
    private readonly AutoBatcher? _batcher;
    private readonly LeaseRenewer _renewer;

    /// <summary>Creates a client. The client does not connect until its first call.</summary>
    public FlotillaClient(FlotillaClientOptions options)
    {
        ArgumentNullException.ThrowIfNull(options);
        _options = options;
        _sender = new RequestSender(options);
        _renewer = new LeaseRenewer(options);
        _batcher = options.AutoBatch ? new AutoBatcher(this, _sender, options) : null;
    }

    /// <summary>Gets the options with which the client was created.</summary>
    public FlotillaClientOptions Options => _options;

    /// <summary>The limit of this client's connections.</summary>
    internal ConnectionLimit Limit => _sender.Limit;

    /// <summary>Writes a value. <paramref name="options"/> can set conditions and a time to live; by default the record does not
    /// expire.</summary>
    public ValueTask<WriteResult> PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options = null, CancellationToken cancel = default) =>
        _batcher is null
            ? PutAsync(key, value, options, 0, cancel)
            : AsWriteAsync(_batcher.SendAsync(BatchCommand.Put(key, value, options), cancel));

    /// <summary>Puts a value as part of a call that started at the timestamp <paramref name="started"/>; 0 means now.</summary>
    internal ValueTask<WriteResult> PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options, long started, CancellationToken cancel) =>
        WriteAsync(PutOf(key, value, options), started, cancel);

    private ValueTask<WriteResult> WriteAsync(KvRequest request, long started, CancellationToken cancel)
    {
        return _sender.SendAsync(
            request,
            static response => new WriteResult(
                CallOutcome.Ok,
                response.ETag ?? JsonSerializer.Deserialize(response.Body.Span, DocumentsJson.Default.PutResponse)?.Version,
                null),
            static (outcome, error, version) => new WriteResult(outcome, version, error),
            cancel,
            started);
    }

    /// <summary>Imports idempotency keys from the backup of another cluster, so that retried writes are not applied again here.</summary>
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

    /// <summary>Reads a value. The read is linearizable by default. If <paramref name="stale"/> is true, the node that receives the request
    /// may return outdated data. The outcome is <c>CallOutcome.NotFound</c> if the key does not exist.</summary>
    public ValueTask<GetResult> GetAsync(ReadOnlyMemory<byte> key, bool stale = false, CancellationToken cancel = default) =>
        _batcher is null || stale ? GetAsync(key, stale, 0, cancel) : AsGetAsync(_batcher.SendAsync(BatchCommand.Get(key), cancel));

    /// <summary>Reads a value as part of a call that started at the timestamp <c>started</c>; 0 means now.</summary>
    internal ValueTask<GetResult> GetAsync(ReadOnlyMemory<byte> key, bool stale, long started, CancellationToken cancel) =>
        _sender.SendAsync(
        new KvRequest { Method = "GET", Key = key, Stale = stale, RawAnswer = true },
        static response => new GetResult(CallOutcome.Ok, response.Body.ToArray(), response.ETag, null)
        {
            Type = response.ValueType,
            ExpiresAt = FlotillaRecord.ExpiryOf(response.ExpiresAtMs),
        },
        static (outcome, error, version) => new GetResult(outcome, default, version, error),
        cancel,
        started);

    /// <summary>Deletes a record. If <paramref name="ifVersion"/> is not null, the record must have that version. The outcome is
    /// <see cref="CallOutcome.NotFound"/> if the key does not exist.</summary>
    public ValueTask<WriteResult> DeleteAsync(ReadOnlyMemory<byte> key, string? ifVersion = null, CancellationToken cancel = default) =>
        _batcher is null
            ? DeleteAsync(key, ifVersion, 0, cancel)
            : AsWriteAsync(_batcher.SendAsync(BatchCommand.Delete(key, ifVersion), cancel));

    /// <summary>Deletes a record as part of a call that started at the timestamp <c>started</c>; 0 means now.</summary>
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
    /// <param name="limit">The maximum number of records in the page, from 1 to 10,000.</param>
    /// <param name="cursor">The cursor of the previous page; null for the first page.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ListResponse>> ListAsync(
        ReadOnlyMemory<byte> prefix, int limit, string? cursor = null, CancellationToken cancel = default) =>
        ListPageAsync(prefix, limit, cursor, isForDeletion: false, cancel);

    private async ValueTask<DocumentResult<ListResponse>> ListPageAsync(
        ReadOnlyMemory<byte> prefix, int limit, string? cursor, bool isForDeletion, CancellationToken cancel)
    {
        var path = $"/kv?prefix={KvRequest.EscapeQuery(prefix.Span)}&limit={limit}";
        var request = new KvRequest
        {
            Method = "GET",
            Path = cursor is null ? path : $"{path}&cursor={Uri.EscapeDataString(cursor)}",
            Slots = [KeySlot.Of(prefix.Span)],
            NeedsAllShards = KeySlot.TagOf(prefix.Span).IsEmpty,
            BeginsDeletion = isForDeletion && cursor is null,
        };
        var page = await DocumentAsync(request, DocumentsJson.Default.ListResponse, cancel);
        return page.Document is { Items: null }
            ? new DocumentResult<ListResponse>(
                CallOutcome.Failed, null, new CallError("bad_answer", "the page has no items: is this a Flotilla node?", 200))
            : page;
    }

    /// <summary>Reads records from any shards as one consistent snapshot. Keys that do not exist are listed in
    /// <see cref="TogetherResponse.Missing"/>.</summary>
    /// <param name="keys">1 to 1000 keys.</param>
    /// <param name="stale">True to allow outdated data. Each shard can then be read at a different point in time.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<TogetherResponse>> GetManyAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, bool stale = false, CancellationToken cancel = default)
    {
        var query = string.Join(',', keys.Select(static key => KvRequest.EscapeQuery(key.Span)));
        var request = new KvRequest
        {
            Method = "GET",
            Path = $"/kv?keys={query}",
            Stale = stale,
            Slots = [.. keys.Select(static key => KeySlot.Of(key.Span))],
        };
        return DocumentAsync(request, DocumentsJson.Default.TogetherResponse, cancel);
    }

    /// <summary>Reads all records whose keys start with the prefix, as pages in key order. Stops after returning a page that
    /// failed.</summary>
    public IAsyncEnumerable<DocumentResult<ListResponse>> ScanAsync(
        ReadOnlyMemory<byte> prefix, int pageSize = 1000, CancellationToken cancel = default) =>
        ListPagesAsync(prefix, pageSize, isForDeletion: false, cancel);

    private async IAsyncEnumerable<DocumentResult<ListResponse>> ListPagesAsync(
        ReadOnlyMemory<byte> prefix, int pageSize, bool isForDeletion, [EnumeratorCancellation] CancellationToken cancel)
    {
        string? cursor = null;
        do
        {
            var page = await ListPageAsync(prefix, pageSize, cursor, isForDeletion, cancel);
            yield return page;
            cursor = page.Document?.Cursor;
        }
        while (cursor is not null);
    }

    /// <summary>Increments a counter, which is a 64-bit integer stored as decimal text. A missing key counts as 0. A retry never applies
    /// the increment twice.</summary>
    public ValueTask<IncrementResult> IncrementAsync(ReadOnlyMemory<byte> key, long delta = 1, CancellationToken cancel = default) =>
        IncrementAsync(key, delta, timeToLive: null, cancel);

    /// <summary>Increments a counter. A missing key counts as 0. <c>timeToLive</c> applies only if the counter has no expiry time
    /// yet.</summary>
    [OverloadResolutionPriority(-1)]
    public ValueTask<IncrementResult> IncrementAsync(
        ReadOnlyMemory<byte> key, long delta, TimeSpan? timeToLive, CancellationToken cancel = default) => _batcher is null
        ? IncrementAsync(key, delta, timeToLive, 0, cancel)
        : AsIncrementAsync(_batcher.SendAsync(BatchCommand.Increment(key, delta, timeToLive), cancel));

    /// <summary>Increments a counter as part of a call that started at the timestamp <c>started</c>; 0 means now.</summary>
    internal ValueTask<IncrementResult> IncrementAsync(
        ReadOnlyMemory<byte> key, long delta, TimeSpan? timeToLive, long started, CancellationToken cancel) => _sender.SendAsync(
        new KvRequest
        {
            Method = "POST",
            Key = key,
            Body = Encoding.ASCII.GetBytes(string.Create(
                CultureInfo.InvariantCulture, $"{{\"increment\":{delta}{(timeToLive is null ? "" : "," + TtlField(timeToLive))}}}")),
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

    /// <summary>Sets the time to live of a record; null removes its expiry time. The record gets a new version.</summary>
    public ValueTask<WriteResult> ExpireAsync(ReadOnlyMemory<byte> key, TimeSpan? timeToLive, CancellationToken cancel = default) =>
        _batcher is null
            ? ExpireAsync(key, timeToLive, 0, cancel)
            : AsWriteAsync(_batcher.SendAsync(BatchCommand.Expire(key, timeToLive), cancel));

    private ValueTask<WriteResult> ExpireAsync(ReadOnlyMemory<byte> key, TimeSpan? timeToLive, long started, CancellationToken cancel)
    {
        var body = Encoding.ASCII.GetBytes($"{{{TtlField(timeToLive)}}}");
        return WriteAsync(new KvRequest { Method = "PATCH", Key = key, Body = body, ContentType = KvRequest.Json }, started, cancel);
    }

    /// <summary>Renews a lease: sets a new time to live if the record still has the specified value. The method is synchronous, does not
    /// depend on the thread pool, and also works after <see cref="Dispose"/>. It uses a separate connection and tries each endpoint
    /// once.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">The value that the record must have.</param>
    /// <param name="timeToLive">The new time to live, counted from now.</param>
    /// <param name="timeout">The timeout for each connection attempt and each response.</param>
    /// <returns>True if the lease was renewed; false if the value differs, the record is gone, or no node confirmed the write.</returns>
    public bool TryRenew(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, TimeSpan timeToLive, TimeSpan timeout) =>
        _renewer.TryRenew(key, value, timeToLive, timeout);

    /// <inheritdoc/>
    public void Dispose()
    {
        _batcher?.Dispose();
        _sender.Dispose();
    }

    internal static KvRequest PutOf(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, PutOptions? options)
    {
        var request = new KvRequest
        {
            Method = "PUT",
            Key = key,
            Body = value,
            IfMatch = options?.IfVersion,
            IfAbsent = options?.IfAbsent ?? false,
            KeepsExpiry = options?.KeepExpiry ?? false,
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

    private ValueTask<DocumentResult<T>> DocumentAsync<T>(
        string path, System.Text.Json.Serialization.Metadata.JsonTypeInfo<T> type, CancellationToken cancel)
        where T : class => DocumentAsync(new KvRequest { Method = "GET", Path = path }, type, cancel);

    internal ValueTask<DocumentResult<T>> DocumentAsync<T>(
        KvRequest request, System.Text.Json.Serialization.Metadata.JsonTypeInfo<T> type, CancellationToken cancel)
        where T : class => _sender.SendAsync(
            request,
            response => JsonSerializer.Deserialize(response.Body.Span, type) is { } document
                ? new DocumentResult<T>(CallOutcome.Ok, document, null)
                : new DocumentResult<T>(CallOutcome.Failed, null, new CallError("bad_answer", "the answer is empty", response.Status)),
            static (outcome, error, _) => new DocumentResult<T>(outcome, null, error),
            cancel);

    private static string TtlField(TimeSpan? timeToLive) =>
        $"\"ttlSeconds\":{timeToLive?.TotalSeconds.ToString(CultureInfo.InvariantCulture) ?? "null"}";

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
