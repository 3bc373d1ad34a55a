using System.Collections.Concurrent;
using System.Net.Sockets;

namespace Flotilla.Cluster.Tests.Harness;

/// <summary>
/// Redis clients that each add rising numbers to a collection of every type, atomically: by a script or a transaction, in a database or
/// in the sharded key space. There a transaction spans shards. They use all nodes in turn, and never send a number twice.
/// </summary>
internal sealed class CollectionLoad : IAsyncDisposable
{
    // The replies of its reads are part of the log too.
    private const string Script = """
        local name, number = KEYS[1], ARGV[1]
        local length = redis.call('RPUSH', name .. 'list', number)
        redis.call('SET', name .. 'count', (redis.call('GET', name .. 'count') or 0) + 1)
        redis.call('SADD', name .. 'set', number)
        redis.call('SADD', name .. 'set', redis.call('SPOP', name .. 'set'))
        redis.call('ZADD', name .. 'zset', number, number)
        redis.call('HSET', name .. 'hash', number, redis.call('ZSCORE', name .. 'zset', number))
        redis.call('XADD', name .. 'stream', '*', 'number', redis.call('LINDEX', name .. 'list', -1))
        redis.pcall('INCR', name .. 'list')
        return {length, 0}
        """;

    private readonly Writer[] _writers =
    [
        new("{script}", Database: 0, IsScript: true),
        new("script-", Database: 1, IsScript: true),
        new("multi-", Database: 0, IsScript: false),
        new("multi-", Database: 1, IsScript: false),
    ];

    private readonly Notifier _written = new();
    private readonly RedisPorts[] _nodes;
    private readonly Func<int, bool> _runsEarlierRelease;
    private readonly Task[] _loops;
    private volatile bool _isOver;

    public CollectionLoad(RedisPorts[] nodes, TimeSpan pause, Func<int, bool> runsEarlierRelease)
    {
        _nodes = nodes;
        _runsEarlierRelease = runsEarlierRelease;
        _loops = Array.ConvertAll(_writers, writer => Task.Run(() => RunAsync(writer, pause)));
    }

    /// <summary>Waits until each client has had some more writes acknowledged.</summary>
    public async Task EachKeyIsWrittenAsync()
    {
        var written = Task.WhenAll(_writers.Select(WritesAsync));
        await await Task.WhenAny([.. _loops, written]); // A loop ends early only by a failure.

        Task WritesAsync(Writer writer)
        {
            var wanted = writer.Positions.Count + _nodes.Length;
            return _written.UntilAsync(
                () => writer.Positions.Count > wanted,
                () => $"{writer.Name} writes in database {writer.Database}; its last error was {writer.LastError}");
        }
    }

    /// <summary>Stops the clients, and checks all values. Returns the number of writes in words.</summary>
    public async Task<string> FinishAsync()
    {
        _isOver = true;
        await Task.WhenAll(_loops);
        using var connection = await RedisConnection.OpenAsync(_nodes[0].Plain);
        foreach (var writer in _writers)
        {
            await CheckAsync(writer, connection);
        }

        return $"{_writers.Sum(static writer => writer.Positions.Count)} scripts and transactions";
    }

    public async ValueTask DisposeAsync()
    {
        _isOver = true;
        await Task.WhenAll(_loops).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    // A write without an answer may have taken effect, but only once, and in all collections.
    private static async Task CheckAsync(Writer writer, RedisConnection connection)
    {
        Assert.Equal("+OK", await connection.CallAsync("SELECT", $"{writer.Database}"));
        var list = await NumbersAsync($"LRANGE {writer.Name}list 0 -1");
        Assert.All(writer.Positions, written => Assert.Equal(written.Key, list.ElementAtOrDefault(written.Value)));
        Assert.Equal($"${list.Length}", await connection.CallAsync("GET", $"{writer.Name}count"));
        Assert.Equal(list.Order(), (await NumbersAsync($"SMEMBERS {writer.Name}set")).Order());
        Assert.Equal(list.Order(), (await NumbersAsync($"HVALS {writer.Name}hash")).Order());
        Assert.Equal(list.Order(), await NumbersAsync($"ZRANGE {writer.Name}zset 0 -1"));
        var entries = (await connection.CallWordsAsync($"XRANGE {writer.Name}stream - +")).Chunk(3);
        Assert.Equal(list, entries.Select(static entry => int.Parse(entry[2])));

        async Task<int[]> NumbersAsync(string command) => Array.ConvertAll(await connection.CallWordsAsync(command), int.Parse);
    }

    /// <summary>Returns the first error, or else the last reply. Null if the connection has failed.</summary>
    private static async Task<string?> SendAsync(int port, string[][] commands)
    {
        try
        {
            using var connection = await RedisConnection.OpenAsync(port);
            string? reply = null;
            foreach (var command in commands)
            {
                reply = await connection.CallAsync(command);
                if (reply is null or ['-', ..])
                {
                    break;
                }
            }

            return reply;
        }
        catch (Exception e) when (e is SocketException or IOException)
        {
            return null;
        }
    }

    private async Task RunAsync(Writer writer, TimeSpan pause)
    {
        for (var number = 1; !_isOver; number++)
        {
            var node = number % _nodes.Length;
            var isEarlier = _runsEarlierRelease(node);
            var reply = await SendAsync(_nodes[node].Plain, writer.CommandsOf($"{number}"));
            if (reply is ['*', '[', ':', .. var replies])
            {
                writer.Positions[number] = int.Parse(replies.Split(' ')[0]) - 1;
                _written.Notify();
            }
            else if (reply is not null)
            {
                // Release 1.8.0 says OOM when a script has waited until its deadline.
                var ofEarlier = isEarlier ? "|OOM the request timed out" : "";
                Assert.Matches($"^-(LOADING|TRYAGAIN|CLUSTERDOWN|UNCERTAIN{ofEarlier}) ", reply);
                writer.LastError = reply;
            }

            await Task.Delay(pause);
        }
    }

    private sealed record Writer(string Name, int Database, bool IsScript)
    {
        /// <summary>For each acknowledged number, its index in the list according to the reply.</summary>
        public ConcurrentDictionary<int, int> Positions { get; } = [];

        public string? LastError { get; set; }

        public string[][] CommandsOf(string number)
        {
            string[] select = ["SELECT", $"{Database}"];
            if (IsScript)
            {
                return [select, ["EVAL", Script, "1", Name, number]];
            }

            return
            [
                select, ["MULTI"], ["RPUSH", $"{Name}list", number], ["INCR", $"{Name}count"], ["SADD", $"{Name}set", number],
                ["ZADD", $"{Name}zset", number, number], ["HSET", $"{Name}hash", number, number],
                ["XADD", $"{Name}stream", "*", "number", number], ["EXEC"],
            ];
        }
    }
}
