using System.Net.Sockets;

namespace Flotilla.Contracts;

/// <summary>
/// Has the system find connections whose other end is gone without a word, although nothing is sent on them: after 30 s. The probes also
/// keep firewalls and load balancers from forgetting a connection.
/// </summary>
internal static class KeepAlive
{
    /// <summary>How long data may stay unacknowledged, for <see cref="SetForData"/>, in milliseconds.</summary>
    public const int UnacknowledgedMs = 30_000;

    private const int Tcp = 6;
    private const int UserTimeout = 18;
    private const int IdleSeconds = 15;
    private const int BetweenSeconds = 5;
    private const int Probes = 3;

    /// <summary>Sets it for a connection, or for all that a socket will accept.</summary>
    public static void Set(Socket socket)
    {
        socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
        try
        {
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime, IdleSeconds);
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveInterval, BetweenSeconds);
            socket.SetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveRetryCount, Probes);
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.ProtocolOption)
        {
            // Wine and old versions of Windows have only the times of the system.
        }
    }

    /// <summary>
    /// The same while there is data under way, for which Linux would try for a quarter of an hour. Also ends a connection whose other end
    /// reads nothing for this long.
    /// </summary>
    public static void SetForData(Socket socket)
    {
        if (OperatingSystem.IsLinux())
        {
            socket.SetRawSocketOption(Tcp, UserTimeout, BitConverter.GetBytes(UnacknowledgedMs));
        }
    }
}
