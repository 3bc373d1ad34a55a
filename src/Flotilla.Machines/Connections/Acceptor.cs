using System.Net;
using System.Net.Sockets;
using Flotilla.Machines.Sockets;

namespace Flotilla.Machines.Connections;

/// <summary>
/// Accepts the connections of one address under a <see cref="ConnectionLimit"/>. A connection over the limit is closed before the next
/// one is accepted, so a flood never holds more than one extra descriptor. If no file descriptor is left, the acceptor pauses.
/// Kestrel's own transport would try again at once and use a whole core.
/// </summary>
/// <param name="address">The address. The constructor throws <see cref="SocketException"/> if it can't be used.</param>
/// <param name="limit">Counts the connections of all addresses of one server.</param>
/// <param name="take">
/// Sees each connection before the limit does, once its first bytes have arrived. Returns true to take the connection over, for example
/// because it speaks another protocol.
/// </param>
/// <param name="listensLater">Only reserves the address. Connections are refused until <see cref="Listen"/> is called.</param>
public sealed class Acceptor(IPEndPoint address, ConnectionLimit limit, Func<TcpSocket, bool>? take = null, bool listensLater = false)
    : IDisposable
{
    /// <summary>
    /// The unsent bytes that the kernel may keep for a client that does not read. By default it keeps megabytes, and a few hundred stalled
    /// clients would use more memory than the process itself.
    /// </summary>
    public const int MaxUnsentBytes = 32 << 10;

    private static readonly TimeSpan PauseWithoutDescriptors = TimeSpan.FromMilliseconds(100);

    private readonly ListeningSocket _listening = listensLater
        ? Machine.Current.Reserve(address, awaitsBytes: take is not null)
        : Machine.Current.Listen(address, awaitsBytes: take is not null);

    /// <summary>The address; for port 0 with the port that the system chose.</summary>
    public IPEndPoint Address => _listening.Address;

    /// <summary>The addresses to listen on for a host, those of IPv4 first.</summary>
    /// <exception cref="SocketException">The name has no address.</exception>
    public static async Task<IPAddress[]> ResolveAsync(string host, CancellationToken cancellation)
    {
        if (IPAddress.TryParse(host, out var literal))
        {
            return [literal];
        }

        var addresses = await Machine.Current.ResolveAsync(host, cancellation);
        return [.. addresses.Distinct().OrderBy(static found => found.AddressFamily)];
    }

    /// <inheritdoc cref="ListeningSocket.Listen"/>
    public void Listen() => _listening.Listen();

    /// <summary>Waits for the next connection that the limit admits. Returns null once the acceptor has stopped listening.</summary>
    /// <param name="begin">Starts serving the connection, and adds it to the limit. If this throws, the connection is closed.</param>
    /// <param name="cancellation">Cancels the wait.</param>
    public async ValueTask<T?> AcceptAsync<T>(Func<TcpSocket, T> begin, CancellationToken cancellation = default)
        where T : class
    {
        ArgumentNullException.ThrowIfNull(begin);
        while (true)
        {
            try
            {
                if (await _listening.AcceptAsync(cancellation) is not { } accepted)
                {
                    return null;
                }

                if (TryAdmit(accepted, begin) is { } connection)
                {
                    return connection;
                }
            }
            catch (SocketException e) when (e.SocketErrorCode is SocketError.TooManyOpenSockets or SocketError.NoBufferSpaceAvailable)
            {
                limit.CannotTake(e.Message);
                await Machine.Current.Delay(PauseWithoutDescriptors, cancellation);
            }
            catch (SocketException)
            {
                // The client closed the connection before it was accepted.
            }
        }
    }

    /// <summary>Stops listening.</summary>
    public void Dispose() => _listening.Close();

    /// <summary>
    /// Starts serving a connection. Returns null if it was taken over, or was closed because it is over the limit or failed to start. Never
    /// throws, because that would end the loop that accepts connections.
    /// </summary>
    private T? TryAdmit<T>(TcpSocket accepted, Func<TcpSocket, T> begin)
        where T : class
    {
        try
        {
            if (take?.Invoke(accepted) == true)
            {
                return null;
            }

            if (limit.TryMakeRoom())
            {
                accepted.LimitUnsentBytes(MaxUnsentBytes);
                return begin(accepted);
            }
        }
        catch (Exception e)
        {
            limit.CannotTake(e.Message); // For example, the process has reached its thread limit.
        }

        accepted.Dispose();
        return null;
    }
}
