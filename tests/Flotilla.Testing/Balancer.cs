using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;

namespace Flotilla.Testing;

/// <summary>Forwards connections to a server, as a load balancer does. It may forget them, and is then silent on them.</summary>
public sealed class Balancer : IDisposable
{
    private readonly Socket _listener = New();
    private readonly ConcurrentBag<Socket> _sockets = [];
    private int _age;
    private bool _isStopped;
    private bool _isClosed;

    public Balancer(HostPort server)
    {
        Server = server;
        _listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        _listener.Listen(200);
        Address = new HostPort("127.0.0.1", ((IPEndPoint)_listener.LocalEndPoint!).Port);
        _ = AcceptAsync();
    }

    public HostPort Address { get; }

    /// <summary>Where new connections go.</summary>
    public HostPort Server { get; set; }

    /// <summary>All present connections lead nowhere from now on. New ones work.</summary>
    public void Forget() => Interlocked.Increment(ref _age);

    /// <summary>Accepts connections, and never says anything on them, like the system of a process that was stopped.</summary>
    public void Stop() => Volatile.Write(ref _isStopped, true);

    /// <summary>Closes all connections, and each new one until <see cref="Open"/>, as if the server were down.</summary>
    public void Close()
    {
        Volatile.Write(ref _isClosed, true);
        while (_sockets.TryTake(out var socket))
        {
            socket.Dispose();
        }
    }

    /// <summary>Forwards new connections again.</summary>
    public void Open() => Volatile.Write(ref _isClosed, false);

    public void Dispose()
    {
        _listener.Dispose();
        Close();
    }

    private static Socket New() => new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };

    private bool IsOpen(int born) => born == Volatile.Read(ref _age) && !Volatile.Read(ref _isStopped);

    private async Task AcceptAsync()
    {
        try
        {
            while (true)
            {
                _ = ForwardAsync(await _listener.AcceptAsync());
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return; // The test is over.
        }
    }

    private async Task ForwardAsync(Socket client)
    {
        var (server, born) = (New(), Volatile.Read(ref _age));
        _sockets.Add(client);
        _sockets.Add(server);
        var connecting = Volatile.Read(ref _isClosed) ? Task.CompletedTask : server.ConnectAsync(Server.Host, Server.Port);
        await connecting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await (server.Connected ? Task.WhenAll(PumpAsync(client, server, born), PumpAsync(server, client, born)) : Task.CompletedTask);
        if (IsOpen(born))
        {
            client.Dispose();
            server.Dispose();
        }
    }

    private async Task PumpAsync(Socket from, Socket to, int born)
    {
        var buffer = new byte[64 << 10];
        try
        {
            while (await from.ReceiveAsync(buffer) is > 0 and var count)
            {
                if (IsOpen(born))
                {
                    _ = await to.SendAsync(buffer.AsMemory(0, count));
                }
            }

            if (IsOpen(born))
            {
                to.Shutdown(SocketShutdown.Send);
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // One side has broken the connection, and the other one must learn of it.
            if (IsOpen(born))
            {
                from.Dispose();
                to.Dispose();
            }
        }
    }
}
