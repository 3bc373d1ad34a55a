using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Threading.Channels;
using Flotilla.Contracts;

namespace Flotilla.Extensions.Tests.Stress;

/// <summary>What a <see cref="FaultyProxy"/> does with the bytes that pass it.</summary>
internal enum NetworkFault
{
    None,

    /// <summary>Each chunk arrives up to 100 ms late.</summary>
    Delay,

    /// <summary>A third of the chunks vanish, and their connections stay silent for good.</summary>
    Drop,

    /// <summary>A third of the chunks are truncated at a random byte, and their connections are reset.</summary>
    Reset,

    /// <summary>All connections are reset, also new ones.</summary>
    Outage,

    /// <summary>Nothing arrives until the next fault begins.</summary>
    Hold,
}

/// <summary>Forwards connections to a node with faults, and counts them. Thread-safe.</summary>
internal sealed class FaultyProxy : IDisposable
{
    private readonly Socket _listener = NewSocket();
    private readonly ConcurrentDictionary<Link, bool> _open = new();
    private readonly Notifier _changed = new();
    private readonly HostPort _server;
    private readonly Random _random;
    private volatile NetworkFault _fault;

    public FaultyProxy(HostPort server, int seed)
    {
        (_server, _random) = (server, new Random(seed));
        _listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        _listener.Listen(1000);
        Address = new HostPort("127.0.0.1", ((IPEndPoint)_listener.LocalEndPoint!).Port);
        _ = AcceptAsync();
    }

    public HostPort Address { get; }

    /// <summary>The most connections that were open at a time.</summary>
    public int MostConnections { get; private set; }

    public void Begin(NetworkFault fault)
    {
        _fault = fault;
        _changed.Notify();
        if (fault == NetworkFault.Outage)
        {
            Array.ForEach([.. _open.Keys], Reset);
        }
    }

    public void Dispose()
    {
        _listener.Dispose();
        Begin(NetworkFault.Outage);
    }

    private static Socket NewSocket() => new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };

    private int Next(int below)
    {
        lock (_random)
        {
            return _random.Next(below);
        }
    }

    private async Task AcceptAsync()
    {
        try
        {
            while (true)
            {
                var link = new Link(await _listener.AcceptAsync(), NewSocket());
                link.Client.NoDelay = true;
                _open[link] = true;
                MostConnections = Math.Max(MostConnections, _open.Count);
                _ = RunAsync(link, () => ForwardAsync(link));
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return; // The test is over.
        }
    }

    private async Task ForwardAsync(Link link)
    {
        if (_fault != NetworkFault.Outage)
        {
            await link.Server.ConnectAsync(_server.Host, _server.Port);
            await Task.WhenAny(PumpAsync(link, link.Client, link.Server), PumpAsync(link, link.Server, link.Client));
        }
    }

    // Reading never waits for a fault, so the count of connections follows the client's at once.
    private async Task PumpAsync(Link link, Socket from, Socket to)
    {
        var chunks = Channel.CreateUnbounded<byte[]>();
        _ = RunAsync(link, () => DeliverAsync(link, chunks.Reader, to));
        await RunAsync(link, async () =>
        {
            var buffer = new byte[8 << 10];
            while (await from.ReceiveAsync(buffer) is > 0 and var count)
            {
                chunks.Writer.TryWrite(buffer[..count]);
            }
        });
        chunks.Writer.Complete();
    }

    private async Task DeliverAsync(Link link, ChannelReader<byte[]> chunks, Socket to)
    {
        await foreach (var chunk in chunks.ReadAllAsync())
        {
            await _changed.UntilAsync(() => _fault != NetworkFault.Hold, "the hold ends");
            var (fault, strikes) = (_fault, Next(3) == 0);
            if (fault == NetworkFault.Reset && strikes)
            {
                // TCP delivers no bytes that follow lost ones.
                await to.SendAsync(chunk.AsMemory(0, link.IsSilent ? 0 : Next(chunk.Length)));
                return;
            }

            await Task.Delay(fault == NetworkFault.Delay ? Next(100) : 0);
            link.IsSilent |= fault == NetworkFault.Drop && strikes;
            await (link.IsSilent ? Task.CompletedTask : to.SendAsync(chunk));
        }
    }

    /// <summary>Runs a part of a connection. The end of any part ends the connection.</summary>
    private async Task RunAsync(Link link, Func<Task> part)
    {
        await part().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Reset(link);
    }

    private void Reset(Link link)
    {
        if (_open.TryRemove(link, out _))
        {
            link.Client.Close(timeout: 0);
            link.Server.Close(timeout: 0);
        }
    }

    private sealed class Link(Socket client, Socket server)
    {
        public Socket Client => client;

        public Socket Server => server;

        public bool IsSilent { get; set; }
    }
}
