namespace Flotilla.Contracts.Http;

/// <summary>Answer to <c>GET /traffic</c>. Counts are of the last minute, and a request counts once for each of its keys.</summary>
/// <param name="Requests">All requests that the caller may know of.</param>
/// <param name="IsEstimate">The counts come from a sample.</param>
/// <param name="Keys">The keys with most requests, the hottest first.</param>
/// <param name="Clients">The clients with most requests, likewise.</param>
/// <param name="Slow">Slow requests, the newest first.</param>
/// <param name="Missing">The nodes and routers that did not answer.</param>
public sealed record TrafficDocument(
    long Requests,
    bool IsEstimate,
    IReadOnlyList<HotKey> Keys,
    IReadOnlyList<BusyClient> Clients,
    IReadOnlyList<SlowRequest> Slow,
    IReadOnlyList<string> Missing);

/// <summary>A key, or <paramref name="KeyBase64"/> if it is not UTF-8. <paramref name="Samples"/> of its requests were seen.</summary>
public sealed record HotKey(string? Key, string? KeyBase64, long Requests, long Writes, long Samples);

/// <summary>The requests of all connections that have the same <paramref name="Client"/>.</summary>
public sealed record BusyClient(ClientDocument Client, long Requests, long Writes);

/// <summary>Who has sent a request.</summary>
/// <param name="Protocol"><c>http</c>, <c>grpc</c> or <c>redis</c>.</param>
/// <param name="Address">The IP address of its connection.</param>
/// <param name="User">As whom it has signed in; null for nobody.</param>
/// <param name="Name">Its <c>User-Agent</c>, or the name of a Redis connection; null for none.</param>
/// <param name="ForwardedFor">Its <c>X-Forwarded-For</c>, which any client can make up; null for none.</param>
public sealed record ClientDocument(string Protocol, string Address, string? User, string? Name, string? ForwardedFor);

/// <summary>An entry of the slow log. It has no values.</summary>
/// <param name="Command">The Redis command, the HTTP route or the gRPC method.</param>
/// <param name="Micros">How long it took, in microseconds.</param>
/// <param name="Client">Its sender.</param>
/// <param name="Port">The sender's port.</param>
public sealed record SlowRequest(string Command, long Micros, ClientDocument Client, int Port)
{
    /// <summary>The node or router that got it.</summary>
    public string? Node { get; init; }

    /// <summary>Its number there.</summary>
    public long Id { get; init; }

    /// <summary>When it ended, in milliseconds since 1970.</summary>
    public long TimeMs { get; init; }

    /// <summary>Its first key, or the prefix of a listing.</summary>
    public string? Key { get; init; }

    /// <summary>The same if it is not UTF-8.</summary>
    public string? KeyBase64 { get; init; }

    /// <summary>How many commands or keys shared this time, in a pipeline, transaction or batch; at least 1.</summary>
    public int Batch { get; init; }

    /// <summary>The SHA-1 of its Lua script.</summary>
    public string? Script { get; init; }

    /// <summary>The first line of the comment with which that script begins.</summary>
    public string? ScriptTitle { get; init; }

    /// <summary>The limit at which it was refused. Such a Redis request is in the log however quick it was.</summary>
    public string? Limit { get; init; }
}

/// <summary>Answer to <c>GET /sizes</c>. Bytes are those of keys, values and elements, in one replica.</summary>
/// <param name="Keys">The number of records under the prefix that the caller may read.</param>
/// <param name="Bytes">Their size.</param>
/// <param name="Prefixes">The largest prefixes that are one part longer.</param>
/// <param name="Largest">The largest records.</param>
/// <param name="Warnings">Why the numbers are only estimates; empty if all records were counted.</param>
public sealed record SizesDocument(
    long Keys, long Bytes, IReadOnlyList<PrefixSize> Prefixes, IReadOnlyList<KeySize> Largest, IReadOnlyList<string> Warnings)
{
    /// <summary>Whether <see cref="Keys"/> and <see cref="Bytes"/> include all records. Absent before release 1.10.0.</summary>
    public bool? TotalIsExact { get; init; }
}

/// <summary>The records under a prefix, which is <paramref name="PrefixBase64"/> if it is not UTF-8.</summary>
public sealed record PrefixSize(string? Prefix, string? PrefixBase64, long Keys, long Bytes);

/// <summary>A record, with Redis's name of its type.</summary>
public sealed record KeySize(string? Key, string? KeyBase64, string Type, long Bytes);
