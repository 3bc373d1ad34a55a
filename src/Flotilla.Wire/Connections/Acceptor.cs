using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;

namespace Flotilla.Wire.Connections;

/// <summary>
/// Accepts the connections of one address under a <see cref="ConnectionLimit"/>. A connection over the limit is closed before the next
/// one is accepted, so a flood never holds more than one extra descriptor. If no descriptor is left, it waits a moment. Kestrel's own
/// transport would try again at once and use a whole core.
/// </summary>
public sealed class Acceptor : IDisposable
{
    // Linux accepts a connection when its first bytes have arrived, or after about this many seconds.
    private const int Tcp = 6;
    private const int DeferAccept = 9;
    private const int PatienceSeconds = 1;

    private const int Backlog = 512;
    private static readonly TimeSpan PauseWithoutFiles = TimeSpan.FromMilliseconds(100);

    private readonly Socket _listening;
    private readonly ConnectionLimit _limit;
    private readonly Func<Socket, bool>? _take;

    /// <summary>Begins to listen.</summary>
    /// <param name="address">The address.</param>
    /// <param name="limit">Counts the connections of all addresses of one server.</param>
    /// <param name="take">Called first with each connection and its first bytes; returns true to take the connection over. May be
    /// null.</param>
    /// <exception cref="SocketException">The address can't be used.</exception>
    public Acceptor(EndPoint address, ConnectionLimit limit, Func<Socket, bool>? take = null)
    {
        (_listening, _limit, _take) = (SocketTransportOptions.CreateDefaultBoundListenSocket(address), limit, take);
        KeepAlive.Set(_listening);
        if (take is null)
        {
            // A watch whose client is gone would keep its place, since heartbeats are data. Over HTTP/2 there are pings for that.
            KeepAlive.SetForData(_listening);
        }
        else if (OperatingSystem.IsLinux())
        {
            _listening.SetRawSocketOption(Tcp, DeferAccept, BitConverter.GetBytes(PatienceSeconds));
        }

        _listening.Listen(Backlog);
        Address = (IPEndPoint)_listening.LocalEndPoint!;
    }

    /// <summary>The address; for port 0 with the port that the system chose.</summary>
    public IPEndPoint Address { get; }

    /// <summary>Waits for the next connection that has a place. Returns null once it listens no more.</summary>
    /// <param name="begin">Begins to serve it, and adds it to the limit. If it throws, the connection is closed.</param>
    /// <param name="cancellation">Ends the wait.</param>
    public async ValueTask<T?> AcceptAsync<T>(Func<Socket, T> begin, CancellationToken cancellation = default)
        where T : class
    {
        ArgumentNullException.ThrowIfNull(begin);
        while (true)
        {
            Socket accepted;
            try
            {
                accepted = await _listening.AcceptAsync(cancellation).ConfigureAwait(false);
            }
            catch (Exception e) when (e is ObjectDisposedException or SocketException { SocketErrorCode: SocketError.OperationAborted })
            {
                return null;
            }
            catch (SocketException e) when (e.SocketErrorCode is SocketError.TooManyOpenSockets or SocketError.NoBufferSpaceAvailable)
            {
                _limit.CannotTake(e.Message);
                await Task.Delay(PauseWithoutFiles, cancellation).ConfigureAwait(false);
                continue;
            }
            catch (SocketException)
            {
                continue; // The client closed the connection before it was accepted.
            }

            if (Use(accepted, begin) is { } connection)
            {
                return connection;
            }
        }
    }

    /// <summary>Listens no more.</summary>
    public void Dispose() => _listening.Dispose();

    /// <summary>Null if the connection is not for the caller. Never throws: no more connections would be accepted.</summary>
    private T? Use<T>(Socket accepted, Func<Socket, T> begin)
        where T : class
    {
        try
        {
            accepted.NoDelay = true;
            if (_take?.Invoke(accepted) == true)
            {
                return null;
            }

            if (_limit.TryMakeRoom())
            {
                return begin(accepted);
            }
        }
        catch (SocketException)
        {
            // The client has closed the connection.
        }
        catch (Exception e)
        {
            _limit.CannotTake(e.Message); // Such as a limit on threads.
        }

        accepted.Dispose();
        return null;
    }
}
