using Flotilla.Primitives;
using Flotilla.Redis.Hashes;
using Flotilla.Redis.Keys;
using Flotilla.Redis.Strings;
using static Flotilla.Redis.DataFlags;

namespace Flotilla.Redis;

/// <summary>
/// The table of all commands, as Redis 7.0 describes them. A row has the name, the arity (negative for a minimum number of arguments), the
/// flags, the positions of the keys, and the method that runs the command.
/// </summary>
/// <remarks>
/// Logs contain commands that write. All replicas must do the same with them, also while a cluster is upgraded. So a new command,
/// or one that does something else than in the last release, needs a format level (docs/internals/format-levels.md).
/// </remarks>
internal static partial class DataCommands
{
    // A row is: name, arity, flags, key positions, handler. Arity and positions count the name as argument 0. A negative arity is a
    // minimum, and a negative position counts from the end.
    private static readonly (int First, int Last, int Step) NoKeys = (0, 0, 0);
    private static readonly (int First, int Last, int Step) OneKey = (1, 1, 1);
    private static readonly (int First, int Last, int Step) TwoKeys = (1, 2, 1);
    private static readonly (int First, int Last, int Step) AllKeys = (1, -1, 1);
    private static readonly (int First, int Last, int Step) KeysWithValues = (1, -1, 2);

    public static IReadOnlyList<DataCommand> All { get; } =
    [
        .. In(ScriptingGroup, Evals),
        .. In("string", WorkingWithoutLog(Strings, except: ["lcs"])),
        .. In("keyspace", WorkingWithoutLog(Keys, except: ["keys", "dbsize", "flushdb"])),
        .. In("hash", WorkingWithoutLog(Hashes, except: ["hrandfield"])),
        .. In("hash", FieldRows, FormatLevel.FieldExpiry),
        .. In("stream", Streams),
        .. In("list", ListRows),
        .. In("set", SetRows),
        .. In("sortedset", SortedSetRows),
        .. In("bitmap", BitmapRows),
        .. In("hyperloglog", HyperLogLogRows),
        .. In("keyspace", ToolRows),
    ];

    /// <summary>The command that a shard runs when the timer of a hash expires. It is in no table, so nobody can send it.</summary>
    public static DataCommand RemoveExpiredFields { get; } =
        new("fields.remove", 2, Write | Inspects, OneKey, FieldCommands.RemoveExpired) { Group = "hash" };

    private static DataCommand[] Strings =>
    [
        new("get", 2, Fast | Returns, OneKey, StringCommands.Get),
        new("set", -3, Write | Grows, OneKey, StringWrites.Set) { ReturnsWith = "get" },
        new("setex", 4, Write | Grows, OneKey, StringWrites.SetWithExpiry),
        new("psetex", 4, Write | Grows, OneKey, StringWrites.SetWithExpiry),
        new("setnx", 3, Write | Grows | Fast, OneKey, StringWrites.SetIfAbsent),
        new("getset", 3, Write | Grows | Fast | Returns, OneKey, StringWrites.GetSet),
        new("getdel", 2, Write | Fast | Returns, OneKey, StringCommands.GetDelete),
        new("getex", -2, Write | Fast | Returns, OneKey, StringWrites.GetWithExpiry),
        new("append", 3, Write | Grows | Fast, OneKey, StringCommands.Append),
        new("strlen", 2, Fast, OneKey, StringCommands.Length),
        new("getrange", 4, Returns, OneKey, StringCommands.GetRange),
        new("substr", 4, Returns, OneKey, StringCommands.GetRange),
        new("setrange", 4, Write | Grows, OneKey, StringCommands.SetRange),
        new("incr", 2, Write | Grows | Fast, OneKey, static call => NumberCommands.Add(call, 1)),
        new("decr", 2, Write | Grows | Fast, OneKey, static call => NumberCommands.Add(call, -1)),
        new("incrby", 3, Write | Grows | Fast, OneKey, NumberCommands.Add),
        new("decrby", 3, Write | Grows | Fast, OneKey, NumberCommands.Subtract),
        new("incrbyfloat", 3, Write | Grows | Fast, OneKey, NumberCommands.AddFraction),
        new("mget", -2, Fast | Returns, AllKeys, StringCommands.GetMany) { Joining = Joining.Values },
        new("mset", -3, Write | Grows, KeysWithValues, StringCommands.SetMany) { Joining = Joining.Ok },
        new("msetnx", -3, Write | Grows | Spans, KeysWithValues, StringCommands.SetManyIfAbsent),
        new("lcs", -3, Returns, TwoKeys, CommonSubsequence.Run),
    ];

    private static DataCommand[] Keys =>
    [
        new("del", -2, Write, AllKeys, KeyCommands.Delete) { Joining = Joining.Sum },
        new("unlink", -2, Write | Fast, AllKeys, KeyCommands.Delete) { Joining = Joining.Sum },
        new("exists", -2, Fast | Inspects, AllKeys, KeyCommands.Exists) { Joining = Joining.Sum },
        new("touch", -2, Fast | Touches, AllKeys, KeyCommands.Exists) { Joining = Joining.Sum },
        new("type", 2, Fast | Inspects, OneKey, KeyCommands.Type),
        new("rename", 3, Write | Spans, TwoKeys, KeyCommands.Rename),
        new("renamenx", 3, Write | Fast | Spans, TwoKeys, KeyCommands.RenameIfAbsent),
        StoresAt(2, new("copy", -3, Write | Grows | Copies | Spans, TwoKeys, KeyCommands.Copy)),
        new("expire", -3, Write | Fast, OneKey, static call => ExpiryCommands.Expire(call, isAbsolute: false, unitMs: 1000)),
        new("pexpire", -3, Write | Fast, OneKey, static call => ExpiryCommands.Expire(call, isAbsolute: false, unitMs: 1)),
        new("expireat", -3, Write | Fast, OneKey, static call => ExpiryCommands.Expire(call, isAbsolute: true, unitMs: 1000)),
        new("pexpireat", -3, Write | Fast, OneKey, static call => ExpiryCommands.Expire(call, isAbsolute: true, unitMs: 1)),
        new("ttl", 2, Fast | Inspects, OneKey, static call => ExpiryCommands.Tell(call, isAbsolute: false, unitMs: 1000)),
        new("pttl", 2, Fast | Inspects, OneKey, static call => ExpiryCommands.Tell(call, isAbsolute: false, unitMs: 1)),
        new("expiretime", 2, Fast | Inspects, OneKey, static call => ExpiryCommands.Tell(call, isAbsolute: true, unitMs: 1000)),
        new("pexpiretime", 2, Fast | Inspects, OneKey, static call => ExpiryCommands.Tell(call, isAbsolute: true, unitMs: 1)),
        new("persist", 2, Write | Fast, OneKey, ExpiryCommands.Persist),
        new("keys", 2, Returns, NoKeys, DatabaseCommands.Keys),
        new("dbsize", 1, Fast, NoKeys, DatabaseCommands.Count),
        new("flushdb", -1, Write, NoKeys, DatabaseCommands.Flush),
    ];

    private static DataCommand[] Hashes =>
    [
        new("hset", -4, Write | Grows | Fast, OneKey, HashCommands.Set),
        new("hmset", -4, Write | Grows | Fast, OneKey, HashCommands.SetMany),
        new("hsetnx", 4, Write | Grows | Fast, OneKey, HashCommands.SetIfAbsent),
        new("hget", 3, Fast | Returns, OneKey, HashCommands.Get),
        new("hmget", -3, Fast | Returns, OneKey, HashCommands.GetMany),
        new("hgetall", 2, Returns, OneKey, HashCommands.GetAll),
        new("hkeys", 2, Returns, OneKey, HashCommands.Keys),
        new("hvals", 2, Returns, OneKey, HashCommands.Values),
        new("hlen", 2, Fast, OneKey, HashCommands.Count),
        new("hexists", 3, Fast, OneKey, HashCommands.Exists),
        new("hstrlen", 3, Fast, OneKey, HashCommands.Length),
        new("hdel", -3, Write | Fast, OneKey, HashCommands.Delete),
        new("hincrby", 4, Write | Grows | Fast, OneKey, HashCommands.Add),
        new("hincrbyfloat", 4, Write | Grows | Fast, OneKey, HashCommands.AddFraction),
        new("hscan", -3, Returns, OneKey, HashCommands.Scan) { MatchFrom = 3 },
        new("hrandfield", -2, Returns, OneKey, HashCommands.Pick),
    ];

    private static DataCommand[] FieldRows =>
    [
        new("hexpire", -6, Write | Fast, OneKey, static call => FieldCommands.Expire(call, isAbsolute: false, unitMs: 1000)),
        new("hpexpire", -6, Write | Fast, OneKey, static call => FieldCommands.Expire(call, isAbsolute: false, unitMs: 1)),
        new("hexpireat", -6, Write | Fast, OneKey, static call => FieldCommands.Expire(call, isAbsolute: true, unitMs: 1000)),
        new("hpexpireat", -6, Write | Fast, OneKey, static call => FieldCommands.Expire(call, isAbsolute: true, unitMs: 1)),
        new("httl", -5, Fast, OneKey, static call => FieldCommands.Tell(call, isAbsolute: false, unitMs: 1000)),
        new("hpttl", -5, Fast, OneKey, static call => FieldCommands.Tell(call, isAbsolute: false, unitMs: 1)),
        new("hexpiretime", -5, Fast, OneKey, static call => FieldCommands.Tell(call, isAbsolute: true, unitMs: 1000)),
        new("hpexpiretime", -5, Fast, OneKey, static call => FieldCommands.Tell(call, isAbsolute: true, unitMs: 1)),
        new("hpersist", -5, Write | Fast, OneKey, FieldCommands.Persist),
        new("hgetex", -5, Write | Fast | Returns, OneKey, FieldCommands.GetWithExpiry),
        new("hsetex", -6, Write | Grows | Fast, OneKey, FieldCommands.SetWithExpiry),
        new("hgetdel", -5, Write | Fast | Returns, OneKey, FieldCommands.GetDelete),
    ];

    /// <summary>Marks a command that writes only the key at this argument index, and reads its other keys.</summary>
    private static DataCommand StoresAt(int at, DataCommand row) => row with { FindDestination = _ => at };

    // Puts commands into a category of Redis, and gives them the format level that they need.
    private static IEnumerable<DataCommand> In(string group, IEnumerable<DataCommand> rows, int level = FormatLevel.Oldest) =>
        rows.Select(row => row with { Group = group, Level = level });

    private static IEnumerable<DataCommand> WorkingWithoutLog(DataCommand[] rows, string[] except) =>
        rows.Select(row => row with { WorksWithoutLog = !except.Contains(row.Name) });
}
