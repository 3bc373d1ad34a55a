using Flotilla.Redis.Bitmaps;
using Flotilla.Redis.HyperLogLogs;
using Flotilla.Redis.Keys;
using Flotilla.Redis.Sorting;
using static Flotilla.Redis.DataFlags;

namespace Flotilla.Redis;

/// <content>
/// The table rows for bitmaps, HyperLogLogs, and commands for keys of several types. A row has the name, the arity, the flags, the key
/// positions (first, last, step), and the implementation.
/// </content>
internal static partial class DataCommands
{
    private static DataCommand[] BitmapRows =>
    [
        new("getbit", 3, Fast, OneKey, BitmapCommands.Get),
        new("setbit", 4, Write | Grows, OneKey, BitmapCommands.Set),
        new("bitcount", -2, None, OneKey, BitmapCommands.Count),
        new("bitpos", -3, None, OneKey, BitmapCommands.Position),
        StoresAt(2, new("bitop", -4, Write | Grows, (2, -1, 1), BitmapCommands.Combine)),
        new("bitfield", -2, Write | Grows, OneKey, static call => BitFieldCommand.Run(call, mayWrite: true))
        {
            FindDestination = static arguments => arguments.Skip(2).Any(BitFieldCommand.IsWritingVerb) ? 1 : 0,
        },
        new("bitfield_ro", -2, Fast, OneKey, static call => BitFieldCommand.Run(call, mayWrite: false)),
    ];

    private static DataCommand[] HyperLogLogRows =>
    [
        new("pfadd", -2, Write | Grows | Fast, OneKey, HyperLogLogCommands.Add),
        new("pfcount", -2, None, AllKeys, HyperLogLogCommands.Count),
        StoresAt(1, new("pfmerge", -2, Write | Grows, AllKeys, HyperLogLogCommands.Merge)),
    ];

    private static DataCommand[] ToolRows =>
    [
        Sort("sort", Write | Grows | Returns | Copies) with { FindDestination = static arguments => new SortOptions(arguments).StoreAt },
        Sort("sort_ro", Returns),
        new("object", -2, Inspects, (2, 2, 1), ObjectCommands.Describe),
        new("memory", -2, Inspects, (2, 2, 1), ObjectCommands.Measure),
    ];

    private static DataCommand Sort(string name, DataFlags flags) =>
        new(name, -2, flags, OneKey, SortCommand.Run) { FindKeys = SortOptions.KeysAmong, FindPrefixes = SortOptions.PrefixesAmong };
}
