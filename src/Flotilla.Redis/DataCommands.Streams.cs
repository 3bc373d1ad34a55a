using Flotilla.Redis.Streams;
using static Flotilla.Redis.DataFlags;

namespace Flotilla.Redis;

/// <content>The table rows for streams: name, arity, flags, key positions (first, last, step), and implementation.</content>
internal static partial class DataCommands
{
    private static DataCommand[] Streams =>
    [
        new("xadd", -5, Write | Grows | Fast, OneKey, EntryCommands.Add),
        new("xtrim", -4, Write, OneKey, EntryCommands.Trim),
        new("xdel", -3, Write | Fast, OneKey, EntryCommands.Delete),
        new("xsetid", -3, Write | Grows | Fast, OneKey, EntryCommands.SetId),
        new("xlen", 2, Fast, OneKey, EntryCommands.Length),
        new("xrange", -4, Returns, OneKey, static call => EntryCommands.Range(call, backwards: false)),
        new("xrevrange", -4, Returns, OneKey, static call => EntryCommands.Range(call, backwards: true)),
        new("xread", -4, Returns | Blocks, NoKeys, ReadCommands.Read) { FindKeys = ReadOptions.KeysAmong },
        new("xreadgroup", -7, Write | Returns | Blocks, NoKeys, ReadCommands.Read) { FindKeys = ReadOptions.KeysAmong },
        new("xgroup", -2, Write | Grows, (2, 2, 1), GroupCommand.Run),
        new("xack", -4, Write | Fast, OneKey, PendingCommands.Acknowledge),
        new("xpending", -3, Returns, OneKey, PendingCommands.List),
        new("xclaim", -6, Write | Fast | Returns, OneKey, ClaimCommands.Claim),
        new("xautoclaim", -6, Write | Fast | Returns, OneKey, ClaimCommands.ClaimIdle),
        new("xinfo", -2, Returns, (2, 2, 1), StreamInfoCommand.Run),
    ];
}
