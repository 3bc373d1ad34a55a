namespace Flotilla.Contracts.Http;

/// <summary>
/// The response to <c>GET /traffic</c>. The counts cover the last minute, and a request counts once for each of its keys.
/// </summary>
/// <param name="Requests">The total number of requests that the caller is permitted to see.</param>
/// <param name="IsEstimate">True if the counts are estimated from a sample.</param>
/// <param name="Keys">The keys with the most requests, hottest first.</param>
/// <param name="Clients">The clients with the most requests, busiest first.</param>
/// <param name="Slow">Slow requests, the newest first.</param>
/// <param name="Missing">The nodes and routers that did not answer.</param>
public sealed record TrafficDocument(
    long Requests,
    bool IsEstimate,
    IReadOnlyList<HotKey> Keys,
    IReadOnlyList<BusyClient> Clients,
    IReadOnlyList<SlowRequest> Slow,
    IReadOnlyList<string> Missing);

/// <summary>
/// A frequently requested key, which is in <paramref name="KeyBase64"/> if it is not UTF-8. <paramref name="Samples"/> is the number of its
/// requests that were actually observed.
/// </summary>
public sealed record HotKey(string? Key, string? KeyBase64, long Requests, long Writes, long Samples);

/// <summary>The request counts of one client, summed over all connections with the same <paramref name="Client"/>.</summary>
public sealed record BusyClient(ClientDocument Client, long Requests, long Writes);

/// <summary>Identifies the client that sent a request.</summary>
/// <param name="Protocol"><c>http</c>, <c>grpc</c> or <c>redis</c>.</param>
/// <param name="Address">The IP address of the client's connection.</param>
/// <param name="User">The authenticated user; null if the client has not authenticated.</param>
/// <param name="Name">The <c>User-Agent</c> header, or the name of the Redis connection; null if there is none.</param>
/// <param name="ForwardedFor">The <c>X-Forwarded-For</c> header, which any client can forge; null if there is none.</param>
public sealed record ClientDocument(string Protocol, string Address, string? User, string? Name, string? ForwardedFor);

/// <summary>An entry of the slow log. Entries never contain the values of records.</summary>
/// <param name="Command">The Redis command, the HTTP route or the gRPC method.</param>
/// <param name="Micros">The duration of the request in microseconds.</param>
/// <param name="Client">The client that sent the request.</param>
/// <param name="Port">The port of the client's connection.</param>
public sealed record SlowRequest(string Command, long Micros, ClientDocument Client, int Port)
{
    /// <summary>Gets the node or router that received the request.</summary>
    public string? Node { get; init; }

    /// <summary>Gets the number of this entry in the slow log of its node or router.</summary>
    public long Id { get; init; }

    /// <summary>Gets the time at which the request completed, in milliseconds since the Unix epoch.</summary>
    public long TimeMs { get; init; }

    /// <summary>Gets the first key of the request, or the prefix of a listing.</summary>
    public string? Key { get; init; }

    /// <summary>Gets the key or prefix in base64, if it is not UTF-8.</summary>
    public string? KeyBase64 { get; init; }

    /// <summary>Gets the number of commands or keys that the duration covers in a pipeline, transaction or batch; at least 1.</summary>
    public int Batch { get; init; }

    /// <summary>Gets the SHA-1 of the Lua script that the request ran; null for other requests.</summary>
    public string? Script { get; init; }

    /// <summary>Gets the first line of the comment at the start of the Lua script, if there is one.</summary>
    public string? ScriptTitle { get; init; }

    /// <summary>
    /// Gets the limit that caused a Redis request to be rejected; otherwise null. Such requests are logged regardless of their duration.
    /// </summary>
    public string? Limit { get; init; }
}

/// <summary>The response to <c>GET /sizes</c>. Sizes are the bytes of keys, values and elements in a single replica.</summary>
/// <param name="Keys">The number of records under the prefix that the caller may read.</param>
/// <param name="Bytes">The total size of these records.</param>
/// <param name="Prefixes">The largest prefixes one level below the requested prefix.</param>
/// <param name="Largest">The largest records.</param>
/// <param name="Warnings">Why the numbers are only estimates; empty if all records were counted.</param>
public sealed record SizesDocument(
    long Keys, long Bytes, IReadOnlyList<PrefixSize> Prefixes, IReadOnlyList<KeySize> Largest, IReadOnlyList<string> Warnings)
{
    /// <summary>Gets whether <see cref="Keys"/> and <see cref="Bytes"/> include all records.</summary>
    public bool? TotalIsExact { get; init; }
}

/// <summary>
/// The number and total size of the records under a prefix. A prefix that is not UTF-8 is in <paramref name="PrefixBase64"/>.
/// </summary>
public sealed record PrefixSize(string? Prefix, string? PrefixBase64, long Keys, long Bytes);

/// <summary>The size of one record in bytes, with its Redis type. A key that is not UTF-8 is in <c>KeyBase64</c>.</summary>
public sealed record KeySize(string? Key, string? KeyBase64, string Type, long Bytes);
