using Flotilla.Machines.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Core;

namespace Flotilla.Wire.Rpc;

/// <summary>
/// Kestrel's settings for gRPC. Kestrel's limits apply to a whole server, not to one listener. So the RPC listener needs a server
/// of its own (<see cref="RpcListener"/>); otherwise all HTTP listeners share these limits.
/// </summary>
public static class RpcKestrel
{
    /// <summary>The window of one stream in either direction: how many bytes may be unread.</summary>
    public const int StreamWindowBytes = 4 << 20;

    /// <summary>The window of one connection: how many bytes may be unread.</summary>
    public const int ConnectionWindowBytes = 16 << 20;

    /// <summary>
    /// How many streams one connection may have open. This also limits the "rapid reset" attack, in which a client opens and cancels
    /// streams in a flood (CVE-2023-44487, hazard 61). Kestrel counts a cancelled stream until its handler has ended, and tracks
    /// at most twice this many streams. It refuses further ones with ENHANCE_YOUR_CALM, and closes the connection after 20 such refusals
    /// within five seconds.
    /// </summary>
    public const int MaxStreamsPerConnection = 256;

    /// <summary>
    /// How many connections one listener may have, if this process may open enough files (<see cref="ConnectionLimit"/>).
    /// </summary>
    public const int MaxConnections = 10_000;

    /// <summary>Sets windows, pings and limits.</summary>
    public static void Configure(KestrelServerLimits limits)
    {
        ArgumentNullException.ThrowIfNull(limits);
        limits.Http2.InitialStreamWindowSize = StreamWindowBytes;
        limits.Http2.InitialConnectionWindowSize = ConnectionWindowBytes;
        limits.Http2.MaxStreamsPerConnection = MaxStreamsPerConnection;
        limits.Http2.KeepAlivePingDelay = TimeSpan.FromSeconds(5);
        limits.Http2.KeepAlivePingTimeout = TimeSpan.FromSeconds(10);
        limits.MaxRequestHeadersTotalSize = 16 << 10;
        limits.MaxResponseBufferSize = 1 << 20;

        // Slow readers stay connected, for example a stopped process or a monitor in the background. Pings find dead ones.
        limits.MinResponseDataRate = null;
    }
}
