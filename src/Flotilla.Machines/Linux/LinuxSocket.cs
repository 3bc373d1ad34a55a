using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;

namespace Flotilla.Machines.Linux;

/// <summary>A connected socket of the kernel.</summary>
internal sealed class LinuxSocket(Socket socket, IPEndPoint local, IPEndPoint remote) : TcpSocket
{
    public Socket Socket => socket;

    public override IPEndPoint Local => local;

    public override IPEndPoint Remote => remote;

    /// <summary>Takes over a socket.</summary>
    /// <exception cref="SocketException">The other side has closed it already. It is disposed of.</exception>
    public static LinuxSocket Of(Socket socket)
    {
        try
        {
            (socket.Blocking, socket.NoDelay) = (false, true);
            return new LinuxSocket(socket, (IPEndPoint)socket.LocalEndPoint!, (IPEndPoint)socket.RemoteEndPoint!);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    public override int Receive(Span<byte> buffer, bool peeks, out SocketError failure) =>
        socket.Receive(buffer, peeks ? SocketFlags.Peek : SocketFlags.None, out failure);

    public override int Send(ReadOnlySpan<byte> bytes, out SocketError failure) => socket.Send(bytes, SocketFlags.None, out failure);

    public override void Shutdown(SocketShutdown how)
    {
        try
        {
            socket.Shutdown(how);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // It is closed already.
        }
    }

    public override void Close(bool resets)
    {
        if (resets)
        {
            socket.Close(timeout: 0);
        }

        socket.Dispose();
    }
}

/// <summary>A listening socket of the kernel.</summary>
internal sealed class LinuxListener : ListeningSocket
{
    private const int Tcp = 6;
    private const int DeferAccept = 9;
    private const int DeferSeconds = 1;
    private const int Backlog = 512;

    private readonly Socket _listening;

    public LinuxListener(IPEndPoint address, bool awaitsBytes)
    {
        _listening = SocketTransportOptions.CreateDefaultBoundListenSocket(address);
        KeepAlive.Set(_listening);
        if (!awaitsBytes)
        {
            // A watch whose client is gone would keep its place, since heartbeats are data. Over HTTP/2 there are pings for that.
            KeepAlive.SetForData(_listening);
        }
        else if (OperatingSystem.IsLinux())
        {
            _listening.SetRawSocketOption(Tcp, DeferAccept, BitConverter.GetBytes(DeferSeconds));
        }

        _listening.Listen(Backlog);
        Address = (IPEndPoint)_listening.LocalEndPoint!;
    }

    public override IPEndPoint Address { get; }

    public override async ValueTask<TcpSocket?> AcceptAsync(CancellationToken cancellation)
    {
        try
        {
            return LinuxSocket.Of(await _listening.AcceptAsync(cancellation));
        }
        catch (Exception e) when (e is ObjectDisposedException or SocketException { SocketErrorCode: SocketError.OperationAborted })
        {
            return null;
        }
    }

    public override void Close() => _listening.Dispose();
}
