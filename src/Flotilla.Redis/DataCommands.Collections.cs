using Flotilla.Redis.Lists;
using Flotilla.Redis.Sets;
using Flotilla.Redis.SortedSets;
using static Flotilla.Redis.DataFlags;
using static Flotilla.Redis.Sets.SetOperation;

namespace Flotilla.Redis;

/// <content>
/// The table rows for lists, sets and sorted sets, as Redis 7.2 describes them. A row has the name, the arity (negative for a minimum), the
/// flags, the key positions (first, last, step), and the implementation. <c>StoresAt</c> marks the only key that a command writes.
/// <c>KeysCountedAt</c> adds the keys that follow a <c>numkeys</c> argument, so such a row itself lists only its destination, if any.
/// </content>
internal static partial class DataCommands
{
    /// <summary>All arguments are keys, except for the last, which is a timeout.</summary>
    private static (int First, int Last, int Step) KeysWithTimeout => (1, -2, 1);

    private static DataCommand[] ListRows =>
    [
        new("lpush", -3, Write | Grows | Fast, OneKey, static call => ListCommands.Push(call, atEnd: false)),
        new("rpush", -3, Write | Grows | Fast, OneKey, static call => ListCommands.Push(call, atEnd: true)),
        new("lpushx", -3, Write | Grows | Fast, OneKey, static call => ListCommands.Push(call, atEnd: false, mustExist: true)),
        new("rpushx", -3, Write | Grows | Fast, OneKey, static call => ListCommands.Push(call, atEnd: true, mustExist: true)),
        new("llen", 2, Fast, OneKey, ListCommands.Count),
        new("lindex", 3, Returns, OneKey, ListCommands.Get),
        new("lset", 4, Write | Grows, OneKey, ListCommands.Set),
        new("lrange", 4, Returns, OneKey, ListCommands.Range),
        new("ltrim", 4, Write, OneKey, ListCommands.Trim),
        new("linsert", 5, Write | Grows, OneKey, ListSearches.Insert),
        new("lrem", 4, Write, OneKey, ListSearches.Remove),
        new("lpos", -3, Returns, OneKey, ListSearches.Position),
        new("lpop", -2, Write | Fast | Returns, OneKey, static call => ListPops.Pop(call, atEnd: false)),
        new("rpop", -2, Write | Fast | Returns, OneKey, static call => ListPops.Pop(call, atEnd: true)),
        new("lmove", 5, Write | Grows | Returns, TwoKeys, ListPops.Move),
        new("rpoplpush", 3, Write | Grows | Returns, TwoKeys, ListPops.MoveLast),
        KeysCountedAt(1, new("lmpop", -4, Write | Returns, NoKeys, static call => ListPops.PopMany(call, hasTimeout: false))),
        new("blpop", -3, Write | Returns | Blocks, KeysWithTimeout, static call => ListPops.PopFromAny(call, atEnd: false)),
        new("brpop", -3, Write | Returns | Blocks, KeysWithTimeout, static call => ListPops.PopFromAny(call, atEnd: true)),
        new("blmove", 6, Write | Grows | Returns | Blocks, TwoKeys, ListPops.Move),
        new("brpoplpush", 4, Write | Grows | Returns | Blocks, TwoKeys, ListPops.MoveLast),
        KeysCountedAt(2, new("blmpop", -5, Write | Returns | Blocks, NoKeys, static call => ListPops.PopMany(call, hasTimeout: true))),
    ];

    private static DataCommand[] SetRows =>
    [
        new("sadd", -3, Write | Grows | Fast, OneKey, SetCommands.Add),
        new("srem", -3, Write | Fast, OneKey, SetCommands.Remove),
        new("smove", 4, Write | Fast, TwoKeys, SetCommands.Move),
        new("scard", 2, Fast, OneKey, SetCommands.Count),
        new("sismember", 3, Fast, OneKey, SetCommands.Contains),
        new("smismember", -3, Fast | Returns, OneKey, SetCommands.ContainsMany),
        new("smembers", 2, Returns, OneKey, SetCommands.GetAll),
        new("srandmember", -2, Returns, OneKey, SetCommands.Pick),
        new("spop", -2, Write | Fast | Returns, OneKey, SetCommands.Pop),
        new("sscan", -3, Returns, OneKey, SetCommands.Scan),
        new("sunion", -2, Returns, AllKeys, static call => SetCommands.Combine(call, Union)),
        new("sinter", -2, Returns, AllKeys, static call => SetCommands.Combine(call, Intersection)),
        new("sdiff", -2, Returns, AllKeys, static call => SetCommands.Combine(call, Difference)),
        StoresAt(1, new("sunionstore", -3, Write | Grows | Copies, AllKeys, static call => SetCommands.Store(call, Union))),
        StoresAt(1, new("sinterstore", -3, Write | Grows | Copies, AllKeys, static call => SetCommands.Store(call, Intersection))),
        StoresAt(1, new("sdiffstore", -3, Write | Grows | Copies, AllKeys, static call => SetCommands.Store(call, Difference))),
        KeysCountedAt(1, new("sintercard", -3, None, NoKeys, SetCommands.CountCommon)),
    ];

    private static DataCommand[] SortedSetRows =>
    [
        new("zadd", -4, Write | Grows | Fast, OneKey, ScoreWrites.Add),
        new("zincrby", 4, Write | Grows | Fast, OneKey, ScoreWrites.Increment),
        new("zrem", -3, Write | Fast, OneKey, SortedSetCommands.Remove),
        new("zcard", 2, Fast, OneKey, SortedSetCommands.Count),
        new("zscore", 3, Fast, OneKey, SortedSetCommands.Score),
        new("zmscore", -3, Fast | Returns, OneKey, SortedSetCommands.Scores),
        new("zrank", -3, Fast, OneKey, static call => SortedSetCommands.Rank(call, backwards: false)),
        new("zrevrank", -3, Fast, OneKey, static call => SortedSetCommands.Rank(call, backwards: true)),
        new("zrandmember", -2, Returns, OneKey, SortedSetCommands.Pick),
        new("zscan", -3, Returns, OneKey, SortedSetCommands.Scan),
        new("zpopmin", -2, Write | Fast | Returns, OneKey, static call => SortedSetCommands.Pop(call, atEnd: false)),
        new("zpopmax", -2, Write | Fast | Returns, OneKey, static call => SortedSetCommands.Pop(call, atEnd: true)),
        KeysCountedAt(1, new("zmpop", -4, Write | Returns, NoKeys, static call => SortedSetCommands.PopMany(call, hasTimeout: false))),
        new("bzpopmin", -3, Write | Fast | Returns | Blocks, KeysWithTimeout,
            static call => SortedSetCommands.PopFromAny(call, atEnd: false)),
        new("bzpopmax", -3, Write | Fast | Returns | Blocks, KeysWithTimeout,
            static call => SortedSetCommands.PopFromAny(call, atEnd: true)),
        KeysCountedAt(
            2, new("bzmpop", -5, Write | Returns | Blocks, NoKeys, static call => SortedSetCommands.PopMany(call, hasTimeout: true))),
        new("zrange", -4, Returns, OneKey, static call => RangeCommands.Get(call)),
        new("zrevrange", -4, Returns, OneKey, static call => RangeCommands.Get(call, RangeKind.Rank, backwards: true)),
        new("zrangebyscore", -4, Returns, OneKey, static call => RangeCommands.Get(call, RangeKind.Score, backwards: false)),
        new("zrevrangebyscore", -4, Returns, OneKey, static call => RangeCommands.Get(call, RangeKind.Score, backwards: true)),
        new("zrangebylex", -4, Returns, OneKey, static call => RangeCommands.Get(call, RangeKind.Name, backwards: false)),
        new("zrevrangebylex", -4, Returns, OneKey, static call => RangeCommands.Get(call, RangeKind.Name, backwards: true)),
        StoresAt(1, new("zrangestore", -5, Write | Grows | Copies, TwoKeys, RangeCommands.Store)),
        new("zcount", 4, Fast, OneKey, static call => RangeCommands.Count(call, RangeKind.Score)),
        new("zlexcount", 4, Fast, OneKey, static call => RangeCommands.Count(call, RangeKind.Name)),
        new("zremrangebyrank", 4, Write, OneKey, static call => RangeCommands.Remove(call, RangeKind.Rank)),
        new("zremrangebyscore", 4, Write, OneKey, static call => RangeCommands.Remove(call, RangeKind.Score)),
        new("zremrangebylex", 4, Write, OneKey, static call => RangeCommands.Remove(call, RangeKind.Name)),
        KeysCountedAt(1, new("zunion", -3, Returns, NoKeys, static call => new Combination(call, Union).Get())),
        KeysCountedAt(1, new("zinter", -3, Returns, NoKeys, static call => new Combination(call, Intersection).Get())),
        KeysCountedAt(1, new("zdiff", -3, Returns, NoKeys, static call => new Combination(call, Difference).Get())),
        KeysCountedAt(1, new("zintercard", -3, None, NoKeys, static call => new Combination(call, Intersection).Count())),
        StoresAt(1, KeysCountedAt(
            2, new("zunionstore", -4, Write | Grows | Copies, OneKey, static call => new Combination(call, Union).Store()))),
        StoresAt(1, KeysCountedAt(
            2, new("zinterstore", -4, Write | Grows | Copies, OneKey, static call => new Combination(call, Intersection).Store()))),
        StoresAt(1, KeysCountedAt(
            2, new("zdiffstore", -4, Write | Grows | Copies, OneKey, static call => new Combination(call, Difference).Store()))),
    ];

    /// <summary>Marks a command whose <c>numkeys</c> argument, at this index, says how many keys follow.</summary>
    private static DataCommand KeysCountedAt(int at, DataCommand row) =>
        row with { FindKeys = arguments => KeyPositions.Counted(arguments, at, other: row.FirstKey) };
}
