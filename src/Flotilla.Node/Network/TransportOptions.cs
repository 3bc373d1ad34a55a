using Flotilla.Contracts.Security;
using Flotilla.Machines.Sockets;
using Flotilla.Raft;

namespace Flotilla.Node.Network;

/// <summary>The options for connections to other processes.</summary>
internal sealed record TransportOptions
{
    /// <summary>Bytes that may wait for one peer before the oldest Raft messages are dropped. Default 64 MiB.</summary>
    public int MaxQueueBytes { get; init; } = 64 << 20;

    /// <summary>A peer counts as alive if something arrived from it within this time. Default 1.5 s.</summary>
    public double AliveMs { get; init; } = 1500;

    /// <summary>
    /// A stream on which nothing arrives for this long is closed, and the peer is connected again. TCP alone may take minutes to
    /// notice. Default 2.5 s.
    /// </summary>
    public double SilenceMs { get; init; } = 2500;

    /// <summary>
    /// The most time for opening a stream, including the Hello. An overloaded process may need seconds for the TLS handshake, and
    /// another attempt would begin it anew. Default 5 s.
    /// </summary>
    public TimeSpan OpenTimeout { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>The first pause between two attempts to connect. It doubles up to <see cref="MaxBackoffMs"/>.</summary>
    public int MinBackoffMs { get; init; } = 50;

    /// <summary>The longest pause between two attempts to connect.</summary>
    public int MaxBackoffMs { get; init; } = 1000;

    /// <summary>
    /// How long one attempt waits for a process whose port accepts connections. Without an answer it counts as running. Twice this is
    /// below <see cref="OpenTimeout"/>, within which a second process with the same data directory needs its answer. Default 2 s.
    /// </summary>
    public TimeSpan ResponseTimeout { get; init; } = TimeSpan.FromSeconds(2);

    /// <summary>A machine that does not answer a connect within this time counts as down. Default 600 ms.</summary>
    public TimeSpan ProbeTimeout { get; init; } = TimeSpan.FromMilliseconds(new RaftOptions().ListenMs);

    /// <summary>
    /// How long to wait for the answer to a forwarded request after another node has become leader. An old leader that is alive answers
    /// within this time. One that is stopped or partitioned does not, so the request's outcome is unknown. Default 150 ms.
    /// </summary>
    public double DeposedGraceMs { get; init; } = 150;

    /// <summary>
    /// How long after the request's deadline an answer may arrive, because the other side measures the deadline by its own clock.
    /// Default 100 ms.
    /// </summary>
    public double AnswerGraceMs { get; init; } = 100;

    /// <summary>
    /// When the stream of two nodes ends, the one with the lower id connects again. The other one connects if there is no stream after
    /// this time. It may be the only one that knows the address. Default 1 s.
    /// </summary>
    public int DialInsteadMs { get; init; } = 1000;

    /// <summary>
    /// Addresses of the cluster's nodes from this start's flags. They are tried while a node can't be reached at its known address.
    /// Default none.
    /// </summary>
    public IReadOnlyList<PeerContact> Contacts { get; init; } = [];

    /// <summary>
    /// How long after the start <see cref="Contacts"/> are first tried. If no node has moved, all streams are open by then. Default 200 ms.
    /// </summary>
    public int SearchAfterMs { get; init; } = 200;

    /// <summary>The loops for the streams. Null, the default, for the shared ones.</summary>
    public EventLoops? Loops { get; init; }

    /// <summary>The certificates that this process presents and trusts; null without TLS.</summary>
    public Credentials? Credentials { get; init; }

    /// <summary>Whether this process must have no streams, for trials in the lab. Default never.</summary>
    public Func<bool> IsPartitioned { get; init; } = static () => false;
}
