using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <content>What keeps the cluster busy, and what fills it.</content>
public sealed partial class FlotillaClient
{
    /// <summary>The slow requests, hot keys and busy clients of the whole cluster: <c>GET /traffic</c>.</summary>
    /// <param name="prefix">Only requests for keys that begin with it.</param>
    /// <param name="limit">The most rows of each list, 1 to 500.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<TrafficDocument>> TrafficAsync(
        ReadOnlyMemory<byte> prefix, int limit, CancellationToken cancel = default) =>
        DocumentAsync($"/traffic?prefix={KvRequest.EscapeQuery(prefix.Span)}&limit={limit}", DocumentsJson.Default.TrafficDocument, cancel);

    /// <summary>
    /// The largest prefixes and records: <c>GET /sizes</c>. The cluster reads the records under the prefix, for at most
    /// <see cref="FlotillaClientOptions.ReadAttemptTimeout"/>. Otherwise like <see cref="TrafficAsync"/>.
    /// </summary>
    public ValueTask<DocumentResult<SizesDocument>> SizesAsync(
        ReadOnlyMemory<byte> prefix, int limit, CancellationToken cancel = default) =>
        DocumentAsync($"/sizes?prefix={KvRequest.EscapeQuery(prefix.Span)}&limit={limit}", DocumentsJson.Default.SizesDocument, cancel);
}
