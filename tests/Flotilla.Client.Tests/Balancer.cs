using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;

namespace Flotilla.Client.Tests;

/// <summary>Forwards connections to a server, as a load balancer does. It may forget them, and is then silent on them.</summary>
internal sealed class Balancer : IDisposable
{
    private readonly Socket _listener = New();
    private readonly ConcurrentBag<Socket> _sockets = [];
    private readonly HostPort _server;
    private int _age;
    private bool _isStopped;

    public Balancer(HostPort server)
    {
        _server = server;
        _listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        _listener.Listen(200);
        Address = new HostPort("127.0.0.1", ((IPEndPoint)_listener.LocalEndPoint!).Port);
        _ = AcceptAsync();
    }

    public HostPort Address { get; }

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
                var (client, server) = (await _listener.AcceptAsync(), New());
                _sockets.Add(client);
                _sockets.Add(server);
                await server.ConnectAsync(_server.Host, _server.Port);
                _ = PumpAsync(client, server, Volatile.Read(ref _age));
                _ = PumpAsync(server, client, Volatile.Read(ref _age));
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return; // The test is over.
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
