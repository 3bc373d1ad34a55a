using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <content>What keeps the cluster busy, and what fills it.</content>
public sealed partial class FlotillaClient
{
    /// <summary>Gets the slow requests, hot keys and busiest clients of the whole cluster (<c>GET /traffic</c>).</summary>
    /// <param name="prefix">Limits the report to keys that start with this prefix; empty for all keys.</param>
    /// <param name="limit">The maximum number of entries in each list, from 1 to 500.</param>
    /// <param name="cancel">Cancels the call.</param>
    public ValueTask<DocumentResult<TrafficDocument>> TrafficAsync(
        ReadOnlyMemory<byte> prefix, int limit, CancellationToken cancel = default) =>
        DocumentAsync($"/traffic?prefix={KvRequest.EscapeQuery(prefix.Span)}&limit={limit}", DocumentsJson.Default.TrafficDocument, cancel);

    /// <summary>Gets the largest prefixes and records under <c>prefix</c>, up to <c>limit</c> of each (<c>GET /sizes</c>). The cluster
    /// scans the records for at most <see cref="FlotillaClientOptions.ReadAttemptTimeout"/>.</summary>
    public ValueTask<DocumentResult<SizesDocument>> SizesAsync(
        ReadOnlyMemory<byte> prefix, int limit, CancellationToken cancel = default) =>
        DocumentAsync($"/sizes?prefix={KvRequest.EscapeQuery(prefix.Span)}&limit={limit}", DocumentsJson.Default.SizesDocument, cancel);
}
