using System.Net;
using System.Net.Sockets;

namespace Flotilla.Testing;

/// <summary>An address whose system drops what comes, as a firewall does: its queue of connections that nobody accepts is full.</summary>
public sealed class SilentAddress : IDisposable
{
    private readonly List<Socket> _sockets = [];

    /// <summary>Listens there; port 0 stands for a free one.</summary>
    public SilentAddress(IPAddress address, int port)
    {
        var listener = New();
        listener.Bind(new IPEndPoint(address, port));
        listener.Listen(0);
        var at = (IPEndPoint)listener.LocalEndPoint!;
        Port = at.Port;
        Socket last;
        do
        {
            last = New();
            last.Blocking = false;
            try
            {
                last.Connect(at);
            }
            catch (SocketException e) when (e.SocketErrorCode is SocketError.WouldBlock or SocketError.InProgress)
            {
                // Whether it stands is seen next.
            }
        }
        while (last.Poll(TimeSpan.FromMilliseconds(50), SelectMode.SelectWrite));
    }

    /// <summary>The port of the address.</summary>
    public int Port { get; }

    /// <inheritdoc/>
    public void Dispose() => _sockets.ForEach(static socket => socket.Dispose());

    private Socket New()
    {
        _sockets.Add(new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp));
        return _sockets[^1];
    }
}
