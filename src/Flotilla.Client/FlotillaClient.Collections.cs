using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <content>The lists, sets, sorted sets, hashes and streams of Redis clients.</content>
public sealed partial class FlotillaClient
{
    /// <summary>Reads one page of the elements of a collection.</summary>
    /// <param name="key">Its key.</param>
    /// <param name="limit">About how many, 1 to 1,000.</param>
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

    /// <summary>Sends the commands with which tools copy collections (<c>POST /redis</c>). The value has their replies.</summary>
    /// <param name="key">Any key of their slot.</param>
    /// <param name="commands">As RESP. Without <paramref name="ifVersion"/> they may run twice, so that must do no harm.</param>
    /// <param name="ifVersion">The version that the first command's record must have. A mismatch may come from an earlier attempt.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<GetResult> SendRedisAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> commands, string? ifVersion = null, CancellationToken cancel = default) =>
        _sender.SendAsync(
            new KvRequest { Method = "POST", Path = "/redis", Key = key, Body = commands, IfMatch = ifVersion, IsRepeatable = true },
            static response => new GetResult(CallOutcome.Ok, response.Body.ToArray(), response.ETag, null),
            static (outcome, error, version) => new GetResult(outcome, default, version, error),
            cancel);
}
