using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;

namespace Flotilla.Machines.Real;

/// <summary>A connected socket of the kernel.</summary>
internal sealed class KernelSocket(Socket socket, IPEndPoint local, IPEndPoint remote) : TcpSocket
{
    private const int TcpNotSentLowWater = 25; // Linux's TCP_NOTSENT_LOWAT.

    public Socket Socket => socket;

    /// <summary>The portable poller that watches this socket, and must know of its reads and sends. Null with <c>epoll</c>.</summary>
    public PortablePoller? Poller { get; set; }

    public override IPEndPoint Local => local;

    public override IPEndPoint Remote => remote;

    /// <summary>Takes over a socket.</summary>
    /// <exception cref="SocketException">The peer has already closed the connection. The socket is then disposed.</exception>
    public static KernelSocket Of(Socket socket)
    {
        try
        {
            socket.Blocking = false;
            socket.NoDelay = true;
            return new KernelSocket(socket, (IPEndPoint)socket.LocalEndPoint!, (IPEndPoint)socket.RemoteEndPoint!);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    public override int Receive(Span<byte> buffer, bool peeks, out SocketError failure)
    {
        var flags = peeks ? SocketFlags.Peek : SocketFlags.None;
        return Poller is null ? socket.Receive(buffer, flags, out failure) : Poller.Receive(socket, buffer, flags, out failure);
    }

    public override int Send(ReadOnlySpan<byte> bytes, out SocketError failure)
    {
        var sent = socket.Send(bytes, SocketFlags.None, out failure);
        if (sent < bytes.Length)
        {
            Poller?.WatchForSpace(socket);
        }

        return sent;
    }

    public override void LimitUnsentBytes(int bytes)
    {
        if (!OperatingSystem.IsLinux())
        {
            return;
        }

        try
        {
            socket.SetRawSocketOption((int)ProtocolType.Tcp, TcpNotSentLowWater, BitConverter.GetBytes(bytes));
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The socket is already closed.
        }
    }

    public override void Shutdown(SocketShutdown how)
    {
        try
        {
            socket.Shutdown(how);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The socket is already closed.
        }
    }

    public override void Close(bool resets)
    {
        if (resets)
        {
            socket.Close(timeout: 0); // Drops unsent bytes, and sends a TCP reset.
        }

        socket.Dispose();
    }
}

/// <summary>A listening socket of the kernel.</summary>
internal sealed class KernelListener : ListeningSocket
{
    private const int SocketLevel = 1;
    private const int ReuseAddress = 2;
    private const int Tcp = 6;
    private const int DeferAccept = 9;
    private const int DeferSeconds = 1;
    private const int Backlog = 512;

    private readonly Socket _listening;
    private volatile bool _isClosed;

    /// <summary>Binds the socket.</summary>
    /// <param name="address">The address to listen on.</param>
    /// <param name="awaitsBytes">Whether to accept a connection only after its first bytes, which show its protocol. Linux only.</param>
    public KernelListener(IPEndPoint address, bool awaitsBytes)
    {
        _listening = SocketTransportOptions.CreateDefaultBoundListenSocket(address);
        KeepAlive.Set(_listening);
        if (!awaitsBytes)
        {
            // Also time out unacknowledged data. TCP keepalive probes only idle connections, and a watch that sends heartbeats is never
            // idle. A listener that awaits bytes needs no such timeout: it serves HTTP/2, which detects a dead client with pings.
            KeepAlive.SetForData(_listening);
        }
        else if (OperatingSystem.IsLinux())
        {
            // TCP_DEFER_ACCEPT: the kernel reports a connection only once its first bytes have arrived, or after this time.
            _listening.SetRawSocketOption(Tcp, DeferAccept, BitConverter.GetBytes(DeferSeconds));
        }

        Address = (IPEndPoint)_listening.LocalEndPoint!;
    }

    public override IPEndPoint Address { get; }

    /// <summary>Keeps other sockets from binding the address while this one is not listening yet.</summary>
    /// <remarks>
    /// .NET sets <c>SO_REUSEADDR</c>, with which Linux lets sockets share a port until one of them listens. Clearing the option is not
    /// enough, because Linux remembers for each port that it may be shared. It forgets that when any socket listens on the port.
    /// </remarks>
    public void Reserve()
    {
        if (OperatingSystem.IsLinux())
        {
            using var twin = SocketTransportOptions.CreateDefaultBoundListenSocket(Address);
            twin.Listen();
            SetReuse(false);
        }
    }

    public override void Listen()
    {
        if (OperatingSystem.IsLinux())
        {
            SetReuse(true); // Without it, the closed connections of an earlier process would block the port.
        }

        _listening.Listen(Backlog);
    }

    public override async ValueTask<TcpSocket?> AcceptAsync(CancellationToken cancellation)
    {
        try
        {
            return KernelSocket.Of(await _listening.AcceptAsync(cancellation));
        }
        catch (Exception e) when (_isClosed && e is ObjectDisposedException or SocketException)
        {
            // The error alone does not show that the listener is closed: Windows may also abort an accept on a listening socket.
            return null;
        }
    }

    public override void Close()
    {
        _isClosed = true;
        _listening.Dispose();
    }

    // SocketOptionName.ReuseAddress would also set SO_REUSEPORT.
    private void SetReuse(bool reuses) => _listening.SetRawSocketOption(SocketLevel, ReuseAddress, BitConverter.GetBytes(reuses ? 1 : 0));
}
