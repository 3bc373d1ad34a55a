using Flotilla.Contracts;
using Flotilla.Contracts.Security;

namespace Flotilla.Client;

/// <summary>Addresses, timeouts and behaviour of a <see cref="FlotillaClient"/>.</summary>
public sealed record FlotillaClientOptions
{
    internal const string NameRule = "up to 64 printable ASCII characters";

    private readonly TimeSpan? _writeAttemptTimeout;
    private readonly TimeSpan? _readAttemptTimeout;
    private readonly int? _maxConnections;
    private readonly int? _maxIdleConnections;

    /// <summary>HTTP addresses of nodes or routers, in order of preference; at least one.</summary>
    public required IReadOnlyList<HostPort> Endpoints { get; init; }

    /// <summary>
    /// For a cluster with TLS: the CA to trust, and the certificate or token that names this client. Every connection then uses TLS.
    /// Default null: HTTP without TLS.
    /// </summary>
    public Credentials? Credentials { get; init; }

    /// <summary>What <c>flotilla clients</c> and the slow log call this client, in printable ASCII. Default null: no name.</summary>
    public string? Name
    {
        get;
        init => field = IsName(value) ? value : throw new ArgumentException($"A client's name has {NameRule}.", nameof(value));
    }

    /// <summary>The time limit for a call, including all retries. Default 10 s.</summary>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>
    /// Sends each write with an <c>Idempotency-Key</c>. So a write with an unknown outcome can be retried within
    /// <see cref="Timeout"/>, and still takes effect at most once. Default true. If false, a write is not retried once its
    /// outcome is unknown.
    /// </summary>
    /// <remarks>
    /// A key costs each replica a microsecond, 50 bytes of log and 60 bytes of memory. It is kept for <see cref="Timeout"/> and
    /// 10 s more. A shard keeps a million keys, enough for some 50,000 new ones a second, and answers 429 beyond that. In the
    /// modes quorum and async the shard issues the keys, which costs one more request for each write.
    /// </remarks>
    public bool ExactlyOnce { get; init; } = true;

    /// <summary>
    /// The time limit for one attempt of a write; after that its outcome is unknown. Default 6 s, a little more than a node's own
    /// limit, so that the node's definite answer still arrives. With <see cref="ExactlyOnce"/> at most 60 % of <see cref="Timeout"/>,
    /// so that there is time for another attempt.
    /// </summary>
    public TimeSpan WriteAttemptTimeout
    {
        get => _writeAttemptTimeout ?? (ExactlyOnce ? Attempt(6) : TimeSpan.FromSeconds(6));
        init => _writeAttemptTimeout = value;
    }

    /// <summary>
    /// The time limit for one attempt of a read; after that the client asks another endpoint. Default 2 s, or 60 % of
    /// <see cref="Timeout"/> if that is less.
    /// </summary>
    public TimeSpan ReadAttemptTimeout
    {
        get => _readAttemptTimeout ?? Attempt(2);
        init => _readAttemptTimeout = value;
    }

    /// <summary>
    /// If no endpoint accepts connections, the call fails after this time, before <see cref="Timeout"/>: the cluster does not
    /// run. Default 2 s.
    /// </summary>
    public TimeSpan RefusedPatience { get; init; } = TimeSpan.FromSeconds(2);

    /// <summary>The time limit for opening a connection. Default 1 s.</summary>
    public TimeSpan ConnectTimeout { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Sends each request directly to the leader of the key's shard, which saves a hop. The client learns the leaders from
    /// <c>/config</c> and from answers. Default false: any node forwards requests.
    /// </summary>
    public bool DirectRouting { get; init; }

    /// <summary>
    /// Sends calls that are made while others are under way as one batch for each shard. This at least doubles the throughput if many
    /// callers share one client. A single call is sent at once, and no call waits longer than 50 ms for its batch. Default false: each
    /// call is a request of its own.
    /// </summary>
    public bool AutoBatch { get; init; }

    /// <summary>
    /// How long a watch waits for the next event. Nodes send a heartbeat every 5 s, so three are missing after the default of 15 s.
    /// </summary>
    internal TimeSpan WatchSilence { get; init; } = TimeSpan.FromSeconds(15);

    /// <summary>Uses all endpoints in turn, and not the first one only. Default false.</summary>
    public bool Spread { get; init; }

    /// <summary>Idle connections kept per endpoint. Each one is closed after a minute without a request. Default 256.</summary>
    public int MaxIdleConnections
    {
        get => _maxIdleConnections ?? 256;
        init => _maxIdleConnections = value;
    }

    /// <summary>
    /// The most connections that calls use at a time; at least 2. Further calls wait. One kind of call for one shard gets at most half of
    /// them. A running watch has a connection of its own. Default 128, or twice a <see cref="MaxIdleConnections"/> that you have set, if
    /// that is more.
    /// </summary>
    public int MaxConnections
    {
        get => _maxConnections ?? int.CreateSaturating(Math.Max(128, 2L * (_maxIdleConnections ?? 0)));
        init => _maxConnections = value >= 2
            ? value
            : throw new ArgumentOutOfRangeException(nameof(value), value, "A client needs at least 2 connections.");
    }

    /// <summary>
    /// The clock of all timeouts, pauses and expiry times of this client, and of the locks and caches that use it. Default
    /// <see cref="TimeProvider.System"/>. Another one is meant for tests.
    /// </summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    internal static bool IsName(ReadOnlySpan<char> name) => name.Length <= 64 && !name.ContainsAnyExceptInRange(' ', '~');

    private TimeSpan Attempt(int seconds) => TimeSpan.FromSeconds(Math.Min(seconds, 0.6 * Timeout.TotalSeconds));
}
