using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Net.Sockets;
using Flotilla.Linearizability;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>
/// Redis clients of both ports of all nodes, which share a few keys. They send commands alone, in pipelines and in transactions, never
/// send one again, and record the history for the checker.
/// </summary>
internal sealed class RedisLoad : IAsyncDisposable
{
    private const int ClientsOfPort = 3;

    private static readonly string[] Registers = Keys("register", 12);
    private static readonly string[] Counters = Keys("counter", 6);

    // They are never deleted: WATCH does not notice that a missing key was written and deleted again (docs/clients/redis.md).
    private static readonly string[] Watched = Keys("watched", 6);
    private static readonly string[] All = [.. Registers, .. Counters, .. Watched];

    private readonly ConcurrentQueue<Operation> _history = [];
    private readonly ConcurrentDictionary<string, long> _lastWriteUs = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, int> _tally = new(StringComparer.Ordinal);
    private readonly Stopwatch _clock = Stopwatch.StartNew();
    private readonly Notifier _written = new();
    private readonly Task[] _clients;
    private volatile bool _isOver;

    public RedisLoad(IEnumerable<RedisPorts> nodes)
    {
        int[] ports = [.. nodes.SelectMany(static node => (int[])[node.Plain, node.Cluster])];
        var count = ports.Length * ClientsOfPort;
        _clients = [.. Enumerable.Range(0, count).Select(i => Task.Run(() => RunAsync(i, ports[i % ports.Length], Throttle.Of(count))))];
    }

    public IReadOnlyCollection<Operation> History => _history;

    /// <summary>How often each command has succeeded, and each error has occurred.</summary>
    public string Tally =>
        string.Join(", ", _tally.OrderBy(static one => one.Key, StringComparer.Ordinal).Select(static one => $"{one.Value} {one.Key}"));

    private long NowUs => (long)_clock.Elapsed.TotalMicroseconds;

    /// <summary>Waits until each key has had a write that began after this call. So all their shards have had a leader.</summary>
    public async Task EachKeyIsWrittenAsync()
    {
        var fromUs = NowUs;
        var written = _written.UntilAsync(
            () => Array.TrueForAll(All, key => _lastWriteUs.GetValueOrDefault(key) > fromUs), () => $"each key is written; so far {Tally}");
        await await Task.WhenAny([.. _clients, written]); // A client ends early only by a failure.
    }

    /// <summary>Reads all keys at a plain port. Returns how many reads have succeeded.</summary>
    /// <param name="port">The port. Its node may be paused.</param>
    /// <param name="sent">Called when the reads are sent.</param>
    public async Task<int> ReadAllAsync(int port, Action? sent = null)
    {
        using var connection = await RedisConnection.OpenAsync(port);
        var replies = await SendAsync("reader", connection, [.. All.Select(RedisCall.Get)], sent);
        return replies.Count(static reply => RedisCall.OutcomeOf(reply) == Outcome.Ok);
    }

    /// <summary>Stops the clients, then reads every key once more to detect lost writes.</summary>
    public async Task FinishAsync(int port)
    {
        _isOver = true;
        await Task.WhenAll(_clients);
        Assert.Equal(All.Length, await ReadAllAsync(port));
    }

    public async ValueTask DisposeAsync()
    {
        _isOver = true;
        await Task.WhenAll(_clients).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static string[] Keys(string kind, int count) => [.. Enumerable.Range(0, count).Select(i => $"{kind}-{i}")];

    private static async Task WriteAsync(RedisConnection connection, IEnumerable<string[]> commands)
    {
        try
        {
            await connection.WriteAsync(string.Concat(commands.Select(RedisConnection.Encode)));
        }
        catch (IOException)
        {
            // Some of the commands may have arrived. The reads that follow find the connection broken.
        }
    }

    private async Task RunAsync(int number, int home, TimeSpan pause)
    {
        var (client, random) = ($"c{number}", new Random(number));
        var masters = new Dictionary<string, int>(StringComparer.Ordinal);
        var connections = new Dictionary<int, RedisConnection>();
        for (var values = 0; !_isOver; await Task.Delay(pause))
        {
            var key = All[random.Next(All.Length)];
            var port = masters.GetValueOrDefault(key, home);
            try
            {
                var connection = connections.GetValueOrDefault(port) ?? (connections[port] = await RedisConnection.OpenAsync(port));
                var replies = Watched.Contains(key, StringComparer.Ordinal) ? await SwapAsync(client, connection, key, Value())
                    : await SendAsync(client, connection, [Call(key), .. Enumerable.Range(0, random.Next(2) * 4).Select(_ => Behind(key))]);
                if (replies.Contains(null, StringComparer.Ordinal))
                {
                    connection.Dispose();
                    connections.Remove(port);
                }
                else if (replies[0]!.StartsWith("-MOVED", StringComparison.Ordinal))
                {
                    masters[key] = int.Parse(replies[0]!.Split(':')[^1], CultureInfo.InvariantCulture);
                }
            }
            catch (SocketException)
            {
                masters.Remove(key); // No connection was made, so nothing was sent.
            }

            string Value() => $"{client}-{values++}";

            RedisCall Call(string of) => Counters.Contains(of, StringComparer.Ordinal) ? RedisCall.ForCounter(of, random)
                : RedisCall.ForRegister(of, Value(), random);

            RedisCall Behind(string first) => Call(random.Next(2) == 0 ? first : All[random.Next(Registers.Length + Counters.Length)]);
        }

        foreach (var connection in connections.Values)
        {
            connection.Dispose();
        }
    }

    /// <summary>Sends commands together, and returns their replies.</summary>
    private async Task<string?[]> SendAsync(string client, RedisConnection connection, RedisCall[] calls, Action? sent = null)
    {
        var startUs = NowUs;
        await WriteAsync(connection, calls.Select(static call => call.Words));
        sent?.Invoke();
        var replies = new string?[calls.Length];
        for (var i = 0; i < calls.Length; i++)
        {
            replies[i] = await connection.ReadAsync();
            Record(calls[i].Words[0], replies[i], calls[i].Tell(client, startUs, NowUs, replies[i]));
        }

        return replies;
    }

    /// <summary>Watches a key, reads it, and changes it in a transaction.</summary>
    private async Task<string?[]> SwapAsync(string client, RedisConnection connection, string key, string value)
    {
        await WriteAsync(connection, [["UNWATCH"], ["WATCH", key]]);
        string?[] begun = [await connection.ReadAsync(), await connection.ReadAsync()];
        var read = begun is ["+OK", "+OK"] ? (await SendAsync(client, connection, [RedisCall.Get(key)]))[0] : begun[1];
        if (begun is not ["+OK", "+OK"] || RedisCall.OutcomeOf(read) != Outcome.Ok)
        {
            return [read];
        }

        var (call, startUs) = (RedisCall.ForWatched(key, RedisCall.TextOf(read!), value), NowUs);
        await WriteAsync(connection, [["MULTI"], call.Words, ["EXEC"]]);
        string?[] replies = [await connection.ReadAsync(), await connection.ReadAsync(), await connection.ReadAsync()];
        Record("EXEC", replies[^1], call.TellTransaction(client, startUs, NowUs, replies[^1]));
        return replies;
    }

    private void Record(string command, string? reply, Operation[] operations)
    {
        var what = reply is null ? "broken" : reply[0] == '-' ? reply[1..].Split(' ')[0] : command;
        _tally.AddOrUpdate(what, 1, static (_, count) => count + 1);
        foreach (var operation in operations)
        {
            _history.Enqueue(operation);
            if (operation is { Outcome: Outcome.Ok, Kind: not OperationKind.Get, Found: not false })
            {
                _lastWriteUs.AddOrUpdate(operation.Key, operation.StartUs, (_, last) => Math.Max(last, operation.StartUs));
                _written.Notify();
            }
        }
    }
}
