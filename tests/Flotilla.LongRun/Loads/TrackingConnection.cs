using System.Collections.Concurrent;
using System.Globalization;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Text;
using Flotilla.LongRun.Cluster;

namespace Flotilla.LongRun.Loads;

/// <summary>
/// A Redis connection with <c>CLIENT TRACKING</c> and a cache of counters. StackExchange.Redis has no such cache. One command at a time.
/// </summary>
internal sealed class TrackingConnection : IDisposable
{
    private readonly SslStream _stream;
    private readonly StreamReader _reader;
    private readonly ConcurrentDictionary<string, long> _cache = new(StringComparer.Ordinal);
    private readonly Task _reading;
    private volatile Request _request = new(null);

    private TrackingConnection(SslStream stream)
    {
        _stream = stream;
        _reader = new StreamReader(stream, Encoding.ASCII);
        _reading = ReadAllAsync();
    }

    /// <summary>The values that the node has not invalidated. Empty once the connection has ended.</summary>
    public IReadOnlyDictionary<string, long> Cache => _cache;

    /// <summary>Whether the connection has ended.</summary>
    public bool HasEnded => _reading.IsCompleted;

    /// <exception cref="IOException">The node is down, or reports an outage.</exception>
    public static async Task<TrackingConnection> OpenAsync(Fleet fleet, Node node)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        TrackingConnection? connection = null;
        try
        {
            await socket.ConnectAsync(IPEndPoint.Parse(node.Resp));
            var stream = new SslStream(new NetworkStream(socket, ownsSocket: true));
            var options = Tls.Trusting(fleet.Authority);
            options.TargetHost = $"{IPAddress.Loopback}";
            await stream.AuthenticateAsClientAsync(options);
            connection = new TrackingConnection(stream);
            var token = (await File.ReadAllTextAsync(fleet.TokenOf("shop"))).Trim();
            await connection.CallAsync($"HELLO 3 AUTH shop {token}");
            await connection.CallAsync("CLIENT TRACKING ON");
            return connection;
        }
        catch (Exception failure) when (failure is SocketException or IOException)
        {
            connection?.Dispose();
            socket.Dispose();
            throw new IOException($"no connection to {node.Id}", failure);
        }
    }

    /// <summary>Reads a counter from the node, and caches it.</summary>
    /// <exception cref="IOException">The connection has ended, or the node reports an outage.</exception>
    public async Task<long> GetAsync(string key) => Number((await CallAsync($"GET {key}", key))!);

    public void Dispose()
    {
        _reader.Dispose();
        _stream.Dispose();
    }

    private static bool IsOutage(string error) => error.Split(' ')[0] is "-CLUSTERDOWN" or "-UNAVAILABLE" or "-TRYAGAIN" or "-LOADING";

    private static long Number(object text) => long.Parse((string)text, CultureInfo.InvariantCulture);

    private async Task<object?> CallAsync(string command, string? cachedKey = null)
    {
        var request = new Request(cachedKey);
        _request = request;
        await _stream.WriteAsync(Encoding.ASCII.GetBytes($"{command}\r\n"));
        await await Task.WhenAny(request.Reply.Task, _reading);
        return await request.Reply.Task;
    }

    /// <summary>Only this method changes the cache, so replies and invalidations take effect in the order of their arrival.</summary>
    private async Task ReadAllAsync()
    {
        try
        {
            while (true)
            {
                var line = await ReadLineAsync();
                var value = await ReadValueAsync(line);
                if (line[0] == '>')
                {
                    Invalidate((object?[]?)((object?[])value!)[1]);
                }
                else if (line[0] == '-')
                {
                    Claim.That(IsOutage(line), $"a client with a cache has got the error {line}");
                    _request.Reply.SetException(new IOException(line));
                }
                else
                {
                    Complete(_request, value);
                }
            }
        }
        finally
        {
            _cache.Clear();
        }
    }

    private void Complete(Request request, object? value)
    {
        if (request.CachedKey is { } key)
        {
            Claim.That(value is not null, $"{key} is lost");
            _cache[key] = Number(value);
        }

        request.Reply.SetResult(value);
    }

    /// <param name="keys">Null stands for all keys.</param>
    private void Invalidate(object?[]? keys)
    {
        foreach (var key in keys?.Cast<string>() ?? _cache.Keys)
        {
            _cache.TryRemove(key, out _);
        }
    }

    private async Task<string> ReadLineAsync() =>
        await _reader.ReadLineAsync() ?? throw new IOException("the node has closed the connection");

    /// <summary>Reads the rest of the RESP3 value that begins with this line. No string of this workload has a line break.</summary>
    private async Task<object?> ReadValueAsync(string line)
    {
        switch (line[0])
        {
            case '_':
                return null;
            case '$':
                return await ReadLineAsync();
            case '*' or '>' or '%':
                var elements = new object?[Number(line[1..]) * (line[0] == '%' ? 2 : 1)];
                for (var i = 0; i < elements.Length; i++)
                {
                    elements[i] = await ReadValueAsync(await ReadLineAsync());
                }

                return elements;
            default:
                return line[1..];
        }
    }

    private sealed record Request(string? CachedKey)
    {
        public TaskCompletionSource<object?> Reply { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
