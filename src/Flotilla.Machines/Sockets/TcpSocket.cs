using System.Net;
using System.Net.Sockets;

namespace Flotilla.Machines.Sockets;

/// <summary>
/// A non-blocking TCP socket, of the kernel or of the simulator. An <see cref="EventLoop"/> says when to try a call again.
/// </summary>
public abstract class TcpSocket : IDisposable
{
    /// <summary>The address of this end.</summary>
    public abstract IPEndPoint Local { get; }

    /// <summary>The address of the other end.</summary>
    public abstract IPEndPoint Remote { get; }

    /// <summary>
    /// Reads bytes that have arrived. With <paramref name="peeks"/>, they stay to be read again. Returns 0 without an error at the end
    /// of the stream.
    /// </summary>
    public abstract int Receive(Span<byte> buffer, bool peeks, out SocketError failure);

    /// <summary>Sends as many bytes as the system takes at once.</summary>
    public abstract int Send(ReadOnlySpan<byte> bytes, out SocketError failure);

    /// <summary>
    /// Limits the bytes that the system keeps for a peer that does not read, where the system can do that. Bytes that are on their way do
    /// not count, so the limit does not slow down a distant peer. Does nothing once the socket is closed.
    /// </summary>
    public virtual void LimitUnsentBytes(int bytes)
    {
    }

    /// <summary>Ends one direction or both. Does nothing once the socket is closed.</summary>
    public abstract void Shutdown(SocketShutdown how);

    /// <summary>Closes the socket, unless it is closed.</summary>
    /// <param name="resets">Drops unsent bytes, and gives the other side an error.</param>
    public abstract void Close(bool resets);

    /// <inheritdoc/>
    public void Dispose()
    {
        Close(resets: false);
        GC.SuppressFinalize(this);
    }
}

/// <summary>A socket that listens.</summary>
public abstract class ListeningSocket
{
    /// <summary>The address; for port 0 with the port that the system chose.</summary>
    public abstract IPEndPoint Address { get; }

    /// <summary>Begins to listen on an address that was only reserved.</summary>
    public abstract void Listen();

    /// <summary>Waits for the next connection. Returns null once the socket is closed.</summary>
    /// <exception cref="SocketException">The incoming connection has failed, or the system lacks the resources for it.</exception>
    public abstract ValueTask<TcpSocket?> AcceptAsync(CancellationToken cancellation);

    /// <summary>Stops listening.</summary>
    public abstract void Close();
}

/// <summary>What has happened to a socket, with the values of Linux's <c>epoll</c> flags.</summary>
[Flags]
public enum SocketEvents
{
    /// <summary>Nothing.</summary>
    None = 0,

    /// <summary>Bytes have arrived.</summary>
    Readable = 0x1,

    /// <summary>The send buffer has free space.</summary>
    Writable = 0x4,

    /// <summary>The connection has failed.</summary>
    Failed = 0x8,

    /// <summary>Both directions are closed.</summary>
    Closed = 0x10,

    /// <summary>The other side sends no more.</summary>
    HalfClosed = 0x2000,

    /// <summary>No more bytes will arrive.</summary>
    Ended = Failed | Closed | HalfClosed,
}
