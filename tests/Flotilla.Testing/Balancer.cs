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

    public void Dispose()
    {
        _listener.Dispose();
        foreach (var socket in _sockets)
        {
            socket.Dispose();
        }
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
        await server.ConnectAsync(Server.Host, Server.Port).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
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
            return; // One side has closed the connection.
        }
    }
}
