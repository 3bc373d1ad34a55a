using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Calls;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>
/// Sends one request until it ends. <see cref="NodeDirectory"/> chooses the endpoints, and <see cref="RequestRetryPolicy"/> decides about
/// retries, so that a write whose outcome is unknown never takes effect twice. Thread-safe.
/// </summary>
internal sealed class RequestSender : IDisposable
{
    private readonly FlotillaClientOptions _options;
    private readonly WriteKeys _keys;
    private readonly TimeProvider _time;
    private readonly Func<double> _jitter;
    private uint _rotation;

    public RequestSender(FlotillaClientOptions options)
    {
        if (options.Endpoints.Count == 0)
        {
            throw new ArgumentException("a client needs at least one endpoint", nameof(options));
        }

        (_options, _time, _jitter) = (options, options.TimeProvider, options.TimeProvider.Jitter);
        _keys = new WriteKeys(options);
        Nodes = new NodeDirectory(options);
        Limit = new ConnectionLimit(options.MaxConnections, _time);
    }

    /// <summary>The endpoints, and what is known of the cluster.</summary>
    public NodeDirectory Nodes { get; }

    /// <summary>Each attempt needs a permit of this limit.</summary>
    public ConnectionLimit Limit { get; }

    /// <summary>Gives a write an idempotency key if it needs one and has none. For callers that must know the key.</summary>
    public KvRequest Named(KvRequest request) => _keys.WithNew(request);

    /// <summary>
    /// Whether the shard issues the idempotency keys. Each such write needs a key of its own, so it can't be part of a batch.
    /// </summary>
    public bool MustRequestKey(in BatchCommand command) =>
        command.Op is BatchOp.Put or BatchOp.Delete && _keys.IsIssuedFor(command.Key.Span);

    /// <summary>Takes a shard's log time at which a key had ended. New keys then end later.</summary>
    public void LearnTime(long logTimeMs) => _keys.LearnTime(logTimeMs);

    /// <summary>Sends a request, and retries until its outcome is known or the time is over.</summary>
    /// <param name="request">The request. With a path and a key, it goes to the leader of the key's shard.</param>
    /// <param name="read">Creates the result from a successful answer. It must not keep the answer's memory.</param>
    /// <param name="fail">Creates the result from a failure.</param>
    /// <param name="cancel">Cancels the call.</param>
    /// <param name="started">When the call began, as a timestamp of the client's clock; 0 for now.</param>
    public async ValueTask<T> SendAsync<T>(
        KvRequest request,
        Func<Http1Response, T> read,
        Func<CallOutcome, CallError, string?, T> fail,
        CancellationToken cancel,
        long started = 0)
    {
        if (request.IfMatch is { } match && match.AsSpan().ContainsAnyExcept(KvRequest.InVersions))
        {
            return fail(CallOutcome.Failed, new CallError("bad_request", "invalid version: expected a form such as 1.0.42.3", 0), null);
        }

        started = started == 0 ? _time.GetTimestamp() : started;

        // A request has a slot if it is about one key. With direct routing, the request goes to that slot's leader.
        int? slot = request.Path is null || !request.Key.IsEmpty ? KeySlot.Of(request.Key.Span) : null;
        var routedSlot = _options.DirectRouting ? slot : null;
        if (routedSlot is not null)
        {
            await Nodes.LearnLeadersAsync().WaitAsync(cancel);
        }

        var rotation = _options.Spread ? Interlocked.Increment(ref _rotation) : 0;
        var retryPolicy = new RequestRetryPolicy(request, _keys, _options, _jitter);
        while (retryPolicy.Begins(_time.GetElapsedTime(started)))
        {
            var permit = Limit.TryAcquire(GroupOf(request, slot)) ?? await WaitForPermitAsync(request, slot, started, cancel);
            var elapsed = _time.GetElapsedTime(started);
            if (cancel.IsCancellationRequested)
            {
                permit?.Dispose();
                return request.IsWrite && retryPolicy.Doubt is { } doubt
                    ? fail(CallOutcome.Unknown, Interrupted(doubt), null)
                    : throw new OperationCanceledException(cancel);
            }

            if (permit is null)
            {
                retryPolicy.FoundNoConnection();
                break;
            }

            // The process may have been paused during the wait.
            if (!retryPolicy.Begins(elapsed))
            {
                permit.Value.Dispose();
                break;
            }

            var (pool, forward) = Choose(retryPolicy, routedSlot, rotation);
            var left = _options.Timeout - elapsed;

            // In the modes quorum and async, a write first requests its idempotency key from the shard.
            if (retryPolicy.Prepares)
            {
                var requesting = new Attempt<string?>(retryPolicy.Next, pool, _options, IssuedKeyIn)
                {
                    Forward = forward,
                    Permit = permit,
                    Keys = _keys,
                };
                var (refusal, issued) = await requesting.RunAsync(left, cancel);
                if (refusal is null)
                {
                    retryPolicy.Issued(issued, pool.Endpoint);
                    continue;
                }

                _ = retryPolicy.Answered(refusal, pool.Endpoint, _time.GetElapsedTime(started));
            }
            else
            {
                var attempt = new Attempt<T>(retryPolicy.Next, pool, _options, read) { Forward = forward, Permit = permit, Keys = _keys };
                var (reply, value) = await attempt.RunAsync(left, cancel);
                if (reply is null)
                {
                    return value!;
                }

                var willRetry = retryPolicy.Answered(reply, pool.Endpoint, _time.GetElapsedTime(started));
                var isWriteInDoubt = request.IsWrite && reply.Said == Said.Nothing && retryPolicy.Doubt is not null;
                if (willRetry && isWriteInDoubt && cancel.IsCancellationRequested)
                {
                    return fail(CallOutcome.Unknown, reply.Error with { Code = "interrupted" }, null);
                }
            }

            if (retryPolicy.Hint is { } leader && routedSlot is not null)
            {
                Nodes.Learn(routedSlot.Value, leader);
            }

            var hasKnownLeaderFailed = forward == false;
            if (hasKnownLeaderFailed && !cancel.IsCancellationRequested)
            {
                Nodes.Refresh(hasHint: retryPolicy.Hint is not null);
            }

            if (retryPolicy.End is not null)
            {
                break;
            }

            // A cancellation only ends the pause. The next round handles it.
            await Task.Delay(retryPolicy.Pause, _time, cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        var (outcome, error, version) = retryPolicy.End!.Value;
        return fail(outcome, error, version);
    }

    /// <inheritdoc/>
    public void Dispose() => Nodes.Dispose();

    private static string? IssuedKeyIn(Http1Response response) =>
        JsonSerializer.Deserialize(response.Body.Span, DocumentsJson.Default.PreparedResponse)?.IdempotencyKey;

    private static CallError Interrupted(CallError doubt) =>
        new("interrupted", $"interrupted while checking the outcome of an earlier attempt: {doubt.Message}", 0);

    /// <summary>
    /// Chooses the endpoint for the next attempt, and whether it must forward a request that it cannot serve (null leaves that to the
    /// node). A known leader must not forward, so that the client finds out when the leader has changed.
    /// </summary>
    private (ConnectionPool Pool, bool? Forward) Choose(RequestRetryPolicy retryPolicy, int? slot, uint rotation)
    {
        if (retryPolicy.Hint is { } address && Nodes.Pool(address) is { IsBeyondReach: false } hinted)
        {
            return (hinted, null);
        }

        if (slot is not null && Nodes.TryLeader(slot.Value, retryPolicy.Attempts) is { } leader)
        {
            return (leader, false);
        }

        // If there is a hint, the client cannot reach the hinted node itself, so the endpoint must forward the request.
        return (Nodes.Any(rotation, retryPolicy.Attempts), retryPolicy.Hint is null ? null : true);
    }

    private RequestGroup GroupOf(KvRequest request, int? slot)
    {
        var routing = Nodes.Routing;

        // One bit for each shard that the request needs.
        var shards = slot is null ? 0 : BitOf(slot.Value);
        if (request.NeedsAllShards)
        {
            shards = ulong.MaxValue;
        }

        foreach (var other in request.Slots)
        {
            shards |= BitOf(other);
        }

        return new RequestGroup(shards, request.IsWrite, IsSimple: request.Path is null || request.IsBatch);

        ulong BitOf(int slot) => routing.IsEmpty ? 0 : 1UL << (routing.ShardOf(slot) % 64);
    }

    /// <summary>
    /// Waits for a free connection, or returns null once too little of the timeout is left for an answer. Otherwise, in a long queue,
    /// each attempt would start too late, time out, close its connection, and leave a write in doubt.
    /// </summary>
    private async ValueTask<ConnectionLimit.Permit?> WaitForPermitAsync(
        KvRequest request, int? slot, long started, CancellationToken cancel)
    {
        var began = _time.GetTimestamp();
        await Nodes.LearnShardsAsync().WaitAsync(cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        var timeout = _options.Timeout - _time.GetElapsedTime(started) - RequestRetryPolicy.LeastForAnswer(_options);
        var permit = await Limit.AcquireAsync(GroupOf(request, slot), timeout, cancel);
        Telemetry.ConnectionWaits.Record(_time.GetElapsedTime(began).TotalSeconds);
        return permit;
    }
}
