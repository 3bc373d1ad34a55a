using Flotilla.Contracts.Security;
using Flotilla.Machines.Sockets;

namespace Flotilla.Wire.Rpc;

/// <summary>Timeouts and limits of a channel.</summary>
public sealed record RpcChannelOptions
{
    /// <summary>The time limit for opening a connection. Default 2 s.</summary>
    public TimeSpan ConnectTimeout { get; init; } = TimeSpan.FromSeconds(2);

    /// <summary>After this time of silence a connection is pinged; at least 1 s. Default 5 s.</summary>
    public TimeSpan PingAfter { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>If a ping is not answered within this time, the connection is closed; at least 1 s. Default 10 s.</summary>
    public TimeSpan PingTimeout { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>The certificate that this side presents, and the CAs that it trusts. Null, the default, for no TLS.</summary>
    public Credentials? Credentials { get; init; }

    /// <summary>The loops for duplex streams. Null, the default, for the shared ones.</summary>
    public EventLoops? Loops { get; init; }

    /// <summary>The longest answer of a call, in bytes. Default 4 MiB.</summary>
    public int MaxMessageBytes { get; init; } = RpcFraming.DefaultMaxMessageBytes;

    /// <summary>The longest message of a duplex stream in either direction, in bytes. Default 16 MiB.</summary>
    public int MaxFrameBytes { get; init; } = RpcFraming.DefaultMaxFrameBytes;
}
