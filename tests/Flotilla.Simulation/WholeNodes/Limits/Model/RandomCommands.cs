using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Limits.Model;

/// <summary>Draws requests for some keys. Their sizes lie on both sides of <see cref="SmallLimits"/>.</summary>
internal sealed class RandomCommands(WholeRun run, OwnedKeys keys)
{
    private static readonly string[] AllMembers = [.. Enumerable.Range(0, 60).Select(static i => $"m{i}".PadRight(i % 4 * 50, '.'))];

    public Request Next()
    {
        var prefix = run.Pick(keys.Prefixes);
        return run.Random.Next(10) switch
        {
            < 4 => Lone(Draw(prefix)[0]),
            4 => Lone(OverAllSlots()),
            5 or 6 => Request.Script(prefix + OwnedKeys.Counter, Several(prefix)),
            7 => Request.Multi(
                "MULTI with a script", Request.Lone(Draw(prefix)[0]), Request.Script(prefix + OwnedKeys.Counter, Several(prefix))),
            _ => Request.Multi(
                keys.Prefixes.Length > 1 ? "MULTI across slots" : "MULTI", [.. keys.Prefixes.SelectMany(PartIn).Select(Request.Lone)]),
        };
    }

    /// <summary>Mode async serves some commands in no order that the model could follow. It refuses them in a transaction.</summary>
    private Request Lone(string[] command) => run.Settings.UsesAsync && command[0] is "SET" or "MSET" or "DEL" or "FLUSHDB" or "DBSIZE"
        ? Request.Multi("MULTI", Request.Lone(command))
        : Request.Lone(command);

    private string[][] PartIn(string prefix) => [["INCR", prefix + OwnedKeys.Counter], .. Several(prefix)];

    private string[][] Several(string prefix) => [.. Enumerable.Range(0, run.Pick([1, 2, 3, 6])).SelectMany(_ => Draw(prefix))];

    private string[] OverAllSlots()
    {
        var one = $"{keys.Prefixes[0]}string1";
        var other = $"{keys.Prefixes[^1]}string2";
        return run.Random.Next(4) switch
        {
            0 => ["DEL", one, $"{keys.Prefixes[^1]}{run.Pick(OwnedKeys.Types)}2"],
            1 => ["MGET", one, other],
            _ => ["MSET", one, Text(), other, LongText()],
        };
    }

    /// <summary>One command, or a few that belong together.</summary>
    private string[][] Draw(string prefix)
    {
        var type = run.Pick(OwnedKeys.Types);
        var key = $"{prefix}{(run.Random.Next(40) == 0 ? run.Pick(OwnedKeys.Types) : type)}1";
        var other = $"{prefix}{type}2";
        return run.Random.Next(60) switch
        {
            < 8 => [["COPY", key, other, "REPLACE"]],
            8 => [["COPY", other, key]],
            9 => [["RENAME", other, key]],
            10 => [["DEL", key]],
            11 when keys.Database > 0 => [["FLUSHDB"]],
            12 or 13 when keys.Database > 0 => [["DBSIZE"]],
            _ => type switch
            {
                "string" => [ForString(key)],
                "list" => ForList(key, other),
                "set" => [ForSet(key, other)],
                "zset" => [ForSortedSet(key, other)],
                "hash" => [ForHash(key)],
                _ => ForStream(key),
            },
        };
    }

    private string[] ForString(string key) => run.Random.Next(12) switch
    {
        0 => ["SET", key.PadRight(SmallLimits.KeyBytes + 1, '.'), "refused"],
        < 5 => ["SET", key, LongText()],
        < 10 => ["APPEND", key, Text()],
        _ => ["GET", key],
    };

    private string[][] ForList(string key, string other) => run.Random.Next(10) switch
    {
        0 or 1 => [["LRANGE", key, "0", "-1"], ["LTRIM", key, $"{Count()}", "-1"]],
        2 => [["LPOP", key, $"{2 * Count()}"]],
        3 => [["SORT", key, "ALPHA", "STORE", other]],
        4 => [["RPUSH", key, Text(), LongText()]],
        _ => [["RPUSH", key, .. Enumerable.Range(0, Count()).Select(_ => Text())]],
    };

    private string[] ForSet(string key, string other) => run.Random.Next(6) switch
    {
        0 or 1 => [run.Pick(["SUNIONSTORE", "SINTERSTORE", "SDIFFSTORE"]), other, key, other],
        2 => ["SREM", key, .. Members()],
        _ => ["SADD", key, .. Members()],
    };

    private string[] ForSortedSet(string key, string other) => run.Random.Next(12) switch
    {
        0 or 1 => [run.Pick(["ZUNIONSTORE", "ZINTERSTORE"]), other, "2", key, other, "AGGREGATE", "MAX"],
        2 => ["ZDIFFSTORE", other, "2", key, other],
        3 => ["ZRANGESTORE", other, key, "1", "-1"],
        4 => ["ZRANGE", key, "0", "-1", "WITHSCORES"],
        5 => ["ZREMRANGEBYRANK", key, "1", $"{Count()}"],
        6 => ["ZREM", key, .. Members()],
        _ => ["ZADD", key, .. Members().SelectMany(member => new[] { $"{run.Random.Next(20)}", member })],
    };

    private string[] ForHash(string key) => run.Random.Next(6) switch
    {
        0 => ["HDEL", key, .. Members()],
        1 => ["HMGET", key, .. Members()],
        2 => ["HSET", key, "short", Text(), "long", LongText()],
        _ => ["HSET", key, .. Members().SelectMany(member => new[] { member, Text() })],
    };

    private string[][] ForStream(string key)
    {
        var stream = keys.States[0].Values.GetValueOrDefault(key);
        return run.Random.Next(8) switch
        {
            0 => [["XRANGE", key, "-", "+"], ["XTRIM", key, "MAXLEN", $"{2 * Count()}"]],
            1 or 2 when stream?.Delivered is null => [["XGROUP", "CREATE", key, ModelStreams.Group, "0", "MKSTREAM"]],
            1 or 2 => [["XREADGROUP", "GROUP", ModelStreams.Group, ModelStreams.Consumer, "COUNT", $"{Count()}", "STREAMS", key, ">"]],
            3 when stream?.Pending is [_, ..] pending => [["XACK", key, ModelStreams.Group, run.Pick(pending)]],
            _ => [.. Enumerable.Range(0, 3).Select(i => new[] { "XADD", key, StreamId(i), ModelStreams.Field, Text() })],
        };
    }

    /// <summary>Ids repeat within one pipeline, which gives an error that Redis has too.</summary>
    private string StreamId(int sequence) => $"{1_000_000_000 + run.World.NowUs}-{sequence}";

    private int Count() => run.Pick([1, 2, 3, 5, 8, 20]);

    private string[] Members() => run.Pick(AllMembers, Count());

    private string Text() => $"t{run.Random.Next(10_000)}".PadRight(run.Pick([0, 100, 300]), '.');

    /// <summary>About as long as a value may be.</summary>
    private string LongText() => Text().PadRight(SmallLimits.ValueBytes + run.Pick([-200, -100, 0, 1]), '.');
}
