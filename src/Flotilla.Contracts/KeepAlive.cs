using System.Net.Sockets;

namespace Flotilla.Contracts;

/// <summary>
/// Enables TCP keepalive, so that the system detects a dead peer on an idle connection after 30 s. The probes also keep firewalls and load
/// balancers from dropping the connection.
/// </summary>
internal static class KeepAlive
{
    /// <summary>How long data may stay unacknowledged, for <see cref="SetForData"/>, in milliseconds.</summary>
    public const int UnacknowledgedMs = 30_000;

    private const int Tcp = 6; // IPPROTO_TCP
    private const int UserTimeout = 18; // TCP_USER_TIMEOUT
    private const int IdleSeconds = 15;
    private const int ProbeIntervalSeconds = 5;
    private const int Probes = 3;

    /// <summary>Enables keepalive on a connection, or on all connections that a listening socket accepts.</summary>
    public static void Set(Socket socket)
    {
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        try
        {
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, IdleSeconds);
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, ProbeIntervalSeconds);
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveRetryCount, Probes);
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.ProtocolOption)
        {
            // Wine and old versions of Windows support only the system-wide keepalive times.
        }
    }

    /// <summary>
    /// Limits how long sent data may stay unacknowledged; Linux would otherwise retransmit for a quarter of an hour. This also closes a
    /// connection whose peer reads nothing for that long.
    /// </summary>
    public static void SetForData(Socket socket)
    {
        if (OperatingSystem.IsLinux())
        {
            socket.SetRawSocketOption(Tcp, UserTimeout, BitConverter.GetBytes(UnacknowledgedMs));
        }
    }
}
