namespace Flotilla.Cli.Tests.FromRedis.Following;

/// <summary>Keeps writing keys of all types to one Redis server, until it is disposed.</summary>
internal sealed class MixedWriter : IAsyncDisposable
{
    private const int CommandsPerBurst = 20;
    private static readonly TimeSpan PauseBetweenBursts = TimeSpan.FromMilliseconds(10);

    private readonly Notifier _progress = new();
    private readonly Random _random = new(1);
    private readonly string _tag;
    private readonly Task _writing;
    private volatile bool _stops;
    private int _bursts;

    /// <param name="redis">The server.</param>
    /// <param name="tag">Begins each key. In a Redis Cluster, it is a hash tag of this server.</param>
    /// <param name="databases">The databases to write.</param>
    public MixedWriter(RealRedis redis, string tag, params int[] databases)
    {
        _tag = tag;
        _writing = WriteAsync(redis.Port, databases);
    }

    /// <summary>Creates the large collections that the writer changes. Each needs several transactions in Flotilla.</summary>
    public static Task FillLargeAsync(RealRedis redis, string tag) => redis.LuaAsync($$"""
        for i = 1, 2000 do
            r('RPUSH', '{{tag}}big-list', i) r('SADD', '{{tag}}big-set', 'm' .. i) r('ZADD', '{{tag}}big-zset', i, 'm' .. i)
            r('XADD', '{{tag}}big-stream', '*', 'n', i) r('HSET', '{{tag}}big-hash', 'f' .. i, string.rep('x', 600))
        end
        """);

    /// <summary>Waits until another thousand commands have run.</summary>
    public Task WritesMoreAsync()
    {
        var goal = Volatile.Read(ref _bursts) + (1000 / CommandsPerBurst);
        return _progress.UntilAsync(() => Volatile.Read(ref _bursts) >= goal, "the writer writes");
    }

    public async ValueTask DisposeAsync()
    {
        _stops = true;
        await _writing;
    }

    private async Task WriteAsync(int port, int[] databases)
    {
        using var connection = await RedisConnection.OpenAsync(port);
        while (!_stops)
        {
            await connection.CallAsync("SELECT", $"{databases[_random.Next(databases.Length)]}");
            for (var i = 0; i < CommandsPerBurst; i++)
            {
                // Some commands fail because an earlier one has renamed or deleted their key.
                var reply = await connection.CallAsync(NextCommand(databases).Split(' '));
                Assert.DoesNotMatch("^-(MOVED|CROSSSLOT|ERR (unknown|wrong number|syntax))", reply);
            }

            Interlocked.Increment(ref _bursts);
            _progress.Notify();
            await Task.Delay(PauseBetweenBursts);
        }
    }

    private string NextCommand(int[] databases)
    {
        string[] kinds = ["string", "hash", "list", "set", "zset", "stream"];
        var number = _random.Next(2000);
        var few = number % 7;

        // Keys that live for hours expire at multiples of 1,000 s, so that a wrong expiry shows after rounding.
        var hours = 1000 * (few + 10);
        string[] commands =
        [
            $"SET {Key("string")} {number}", $"SET {Key("string")} {number} EX {hours}", $"APPEND {Key("string")} x",
            $"INCR {Key("counter")}", $"SETBIT {Key("bits")} {few} 1", $"SET {Key("brief")} {number} PX {1 + (number % 900)}",
            $"HSET {Key("hash")} f{few} {number}", $"HDEL {Key("hash")} f{few}",
            $"RPUSH {Key("list")} {number} x", $"LPOP {Key("list")}", $"LMOVE {Key("list")} {Key("list")} LEFT RIGHT",
            $"SADD {Key("set")} m{few}", $"SPOP {Key("set")}", $"SUNIONSTORE {Key("set")} {Key("set")} {Key("set")}",
            $"ZADD {Key("zset")} {number} m{few}", $"ZPOPMIN {Key("zset")}",
            $"XADD {Key("stream")} MAXLEN 5 * n {number}", $"XGROUP CREATE {Key("stream")} workers 0 MKSTREAM",
            $"XREADGROUP GROUP workers c{few} COUNT 2 STREAMS {Key("stream")} >", $"XAUTOCLAIM {Key("stream")} workers c{few} 0 0",
            $"XGROUP DELCONSUMER {Key("stream")} workers c{few}",
            $"EXPIRE {AnyKey()} {hours}", $"PERSIST {AnyKey()}", $"DEL {AnyKey()}", $"RENAME {AnyKey()} {Key("renamed")}",
            $"MOVE {AnyKey()} {databases[few % databases.Length]}",
            $"LMOVE {_tag}big-list {_tag}big-list LEFT RIGHT", $"SADD {_tag}big-set n{number}", $"ZINCRBY {_tag}big-zset 9 m{number}",
            $"XADD {_tag}big-stream MAXLEN 2000 * n {number}", $"HSET {_tag}big-hash f{few} {number}",
        ];
        return commands[_random.Next(commands.Length)];

        string Key(string kind) => $"{_tag}{kind}{_random.Next(10)}";
        string AnyKey() => Key(kinds[_random.Next(kinds.Length)]);
    }
}
