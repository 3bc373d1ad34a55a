using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <content>The lists, sets, sorted sets, hashes and streams of Redis clients.</content>
public sealed partial class FlotillaClient
{
    /// <summary>Reads one page of the elements of a Redis list, set, sorted set, hash or stream.</summary>
    /// <param name="key">The key of the collection.</param>
    /// <param name="limit">The approximate number of elements to return, from 1 to 1,000.</param>
    /// <param name="cursor">The cursor of the previous page; null for the first page.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<ElementsResponse>> ElementsAsync(
        ReadOnlyMemory<byte> key, int limit, string? cursor = null, CancellationToken cancel = default) => DocumentAsync(
        new KvRequest
        {
            Method = "GET",
            Path = $"/elements?key={KvRequest.EscapeQuery(key.Span)}&limit={limit}&cursor={Uri.EscapeDataString(cursor ?? "")}",
            Slots = [KeySlot.Of(key.Span)],
        },
        DocumentsJson.Default.ElementsResponse,
        cancel);

    /// <summary>Sends the Redis commands that tools use to copy collections (<c>POST /redis</c>). The result's value has the
    /// replies.</summary>
    /// <param name="key">Any key in the slot that the commands use.</param>
    /// <param name="commands">The commands in RESP format. Without <paramref name="ifVersion"/> they can run twice, so they must be
    /// idempotent.</param>
    /// <param name="ifVersion">The version that the first command's record must have; null for no condition. A mismatch can be caused by an
    /// earlier attempt of the same call.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<GetResult> SendRedisAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands, string? ifVersion = null, CancellationToken cancel = default) =>
        SendRedisAsync(RedisRequest(key, commands) with { IfMatch = ifVersion, IsRepeatable = true }, cancel);

    /// <summary>
    /// Sends Redis commands that write, and does not repeat an attempt that got no answer. The outcome is then
    /// <see cref="CallOutcome.Unknown"/>, so the caller knows that the commands may still take effect. The route takes no idempotency
    /// keys, so <see cref="FlotillaClientOptions.ExactlyOnce"/> must be off.
    /// </summary>
    internal ValueTask<GetResult> SendRedisOnceAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands, CancellationToken cancel) =>
        SendRedisAsync(RedisRequest(key, commands), cancel);

    private static KvRequest RedisRequest(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands) =>
        new() { Method = "POST", Path = "/redis", Key = key, Body = commands };

    private ValueTask<GetResult> SendRedisAsync(KvRequest request, CancellationToken cancel) => _sender.SendAsync(
        request,
        static response => new GetResult(CallOutcome.Ok, response.Body.ToArray(), response.ETag, null),
        static (outcome, error, version) => new GetResult(outcome, default, version, error),
        cancel);
}
