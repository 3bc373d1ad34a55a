using Flotilla.Contracts;
using Flotilla.Contracts.Security;

namespace Flotilla.Client;

/// <summary>The endpoints, timeouts and other options of a <see cref="FlotillaClient"/>.</summary>
public sealed record FlotillaClientOptions
{
    internal const string NameRule = "up to 64 printable ASCII characters";

    private readonly TimeSpan? _writeAttemptTimeout;
    private readonly TimeSpan? _readAttemptTimeout;
    private readonly int? _maxConnections;
    private readonly int? _maxIdleConnections;

    /// <summary>Gets the HTTP addresses of nodes or routers, in order of preference. At least one is required.</summary>
    public required IReadOnlyList<HostPort> Endpoints { get; init; }

    /// <summary>
    /// Gets the CA to trust, and the certificate or token with which the client authenticates. If credentials are set, every connection
    /// uses TLS. The default is null, which uses plain HTTP.
    /// </summary>
    public Credentials? Credentials { get; init; }

    /// <summary>
    /// Gets the name under which this client appears in <c>flotilla clients</c> and in the slow log: up to 64 printable ASCII characters.
    /// The default is null, for no name.
    /// </summary>
    public string? Name
    {
        get;
        init => field = IsName(value) ? value : throw new ArgumentException($"A client's name has {NameRule}.", nameof(value));
    }

    /// <summary>Gets the timeout of a call, including all retries. The default is 10 seconds.</summary>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>
    /// Gets whether each write is sent with an <c>Idempotency-Key</c>. The key lets the client retry a write with an unknown outcome until
    /// <see cref="Timeout"/> without applying it twice. The default is true. If false, such a write is not retried.
    /// </summary>
    /// <remarks>
    /// An idempotency key costs each replica about a microsecond, 50 bytes of log and 60 bytes of memory, and is kept for
    /// <see cref="Timeout"/> plus 10 seconds. A shard keeps up to a million keys, which is enough for about 50,000 writes a second; beyond
    /// that it responds with HTTP 429. In <c>quorum</c> and <c>async</c> mode the shard issues the keys, which costs an additional request
    /// for each write.
    /// </remarks>
    public bool ExactlyOnce { get; init; } = true;

    /// <summary>
    /// Whether the client writes as fast as the cluster allows, and so may reach a shard's limit for idempotency keys. Its keys then
    /// expire sooner, and are marked so that the shards keep some capacity for other clients.
    /// </summary>
    internal bool IsBulk { get; init; }

    /// <summary>
    /// Whether writes to a full quota or disk are retried until the timeout. A long copy of data waits, so that its operator can make
    /// space and need not start again.
    /// </summary>
    internal bool WaitsForSpace { get; init; }

    /// <summary>
    /// Gets the timeout of a single write attempt, after which the outcome of that attempt is unknown. The default is 6 seconds, slightly
    /// more than a node's own timeout, so that the node's definite response can still arrive. With <see cref="ExactlyOnce"/>, an attempt
    /// takes at most 60 % of <see cref="Timeout"/>, which leaves time for a retry.
    /// </summary>
    public TimeSpan WriteAttemptTimeout
    {
        get => _writeAttemptTimeout ?? (ExactlyOnce ? CappedByTimeout(6) : TimeSpan.FromSeconds(6));
        init => _writeAttemptTimeout = value;
    }

    /// <summary>
    /// Gets the timeout of a single read attempt, after which the client tries another endpoint. The default is 2 seconds, or 60 % of
    /// <see cref="Timeout"/> if that is less.
    /// </summary>
    public TimeSpan ReadAttemptTimeout
    {
        get => _readAttemptTimeout ?? CappedByTimeout(2);
        init => _readAttemptTimeout = value;
    }

    /// <summary>
    /// Gets how long a call keeps retrying while every endpoint refuses connections. After this time the client assumes that the cluster is
    /// not running, and fails the call without waiting for <see cref="Timeout"/>. The default is 2 seconds.
    /// </summary>
    public TimeSpan RefusedPatience { get; init; } = TimeSpan.FromSeconds(2);

    /// <summary>Gets the timeout for opening a connection. The default is 1 second.</summary>
    public TimeSpan ConnectTimeout { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Gets whether each request is sent directly to the leader of the key's shard, which saves a network hop. The client discovers the
    /// leaders from <c>/config</c> and from responses. The default is false: the endpoint forwards requests to the leader.
    /// </summary>
    public bool DirectRouting { get; init; }

    /// <summary>
    /// Gets whether concurrent calls are combined into one batch for each shard. Batching at least doubles the throughput when many callers
    /// share a client. A call is sent immediately if no other call is in flight, and never waits more than 50 ms for its batch. The default
    /// is false, which sends each call as a separate request.
    /// </summary>
    public bool AutoBatch { get; init; }

    /// <summary>
    /// How long a watch waits for the next event. Nodes send a heartbeat every 5 s, so three are missing after the default of 15 s.
    /// </summary>
    internal TimeSpan WatchSilence { get; init; } = TimeSpan.FromSeconds(15);

    /// <summary>
    /// Gets whether calls are spread over all endpoints in round-robin order. The default is false, which prefers the first endpoint.
    /// </summary>
    public bool Spread { get; init; }

    /// <summary>
    /// Gets the maximum number of idle connections kept for each endpoint. The default is 256. A connection is closed after it has been
    /// idle for one minute.
    /// </summary>
    public int MaxIdleConnections
    {
        get => _maxIdleConnections ?? 256;
        init => _maxIdleConnections = value;
    }

    /// <summary>
    /// Gets the maximum number of connections that calls can use at the same time; further calls wait. The minimum is 2. The default is
    /// 128, or twice <see cref="MaxIdleConnections"/> if you have set that property and the result is higher.
    /// </summary>
    /// <remarks>
    /// Calls of one kind for one shard, such as its writes, can use at most half of the connections, so a slow shard does not block the
    /// others. Each running watch has an additional connection.
    /// </remarks>
    public int MaxConnections
    {
        get => _maxConnections ?? int.CreateSaturating(Math.Max(128, 2L * (_maxIdleConnections ?? 0)));
        init => _maxConnections = value >= 2
            ? value
            : throw new ArgumentOutOfRangeException(nameof(value), value, "A client needs at least 2 connections.");
    }

    /// <summary>
    /// Gets the clock for the timeouts, retry delays and expiry times of this client, and of the locks and caches that use it. The default
    /// is <see cref="TimeProvider.System"/>. Replace it only in tests.
    /// </summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    internal static bool IsName(ReadOnlySpan<char> name) => name.Length <= 64 && !name.ContainsAnyExceptInRange(' ', '~');

    /// <summary>Whether a call ends at once with this refusal, because only more space would cure it.</summary>
    internal bool GivesUpAt(CallError? refusal) => !WaitsForSpace && refusal is { Exhausted: not ExhaustedResource.None };

    // An attempt gets at most 60 % of the call's timeout, which leaves time for a retry.
    private TimeSpan CappedByTimeout(int seconds) => TimeSpan.FromSeconds(Math.Min(seconds, 0.6 * Timeout.TotalSeconds));
}
