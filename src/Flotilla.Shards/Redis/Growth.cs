using System.Text;

namespace Flotilla.Shards.Redis;

/// <summary>Which Redis commands a shard without room refuses. Only a leader asks, so this is no part of any format.</summary>
public static class Growth
{
    /// <summary>Lists lose an item by index if it is replaced by a short marker, which is then removed.</summary>
    private const int LongestMarker = 64;

    /// <summary>Whether a command may need more room for records. A script is judged by its commands while it runs.</summary>
    /// <param name="command">The command.</param>
    /// <param name="arguments">All arguments, with the name.</param>
    /// <param name="exists">Whether a key certainly has a record.</param>
    public static bool IsPossible(DataCommand command, ReadOnlyMemory<byte>[] arguments, Func<ReadOnlyMemory<byte>, bool> exists)
    {
        ArgumentNullException.ThrowIfNull(command);
        ArgumentNullException.ThrowIfNull(arguments);
        ArgumentNullException.ThrowIfNull(exists);

        // The group also has the commands of StoredScripts. Libraries load a script before they can release a lock with it.
        if (!command.Flags.HasFlag(DataFlags.Grows) || command.Group == DataCommands.ScriptingGroup)
        {
            return false;
        }

        return command.Name switch
        {
            "xsetid" => false,
            "lset" => arguments[3].Length > LongestMarker,
            "incr" or "decr" or "incrby" or "decrby" => !exists(arguments[1]),
            "hincrby" => !arguments[3].Span.StartsWith("-"u8) || !exists(arguments[1]), // A reentrant lock is released so.
            "xgroup" => Is(arguments[1], "create") || Is(arguments[1], "createconsumer"),
            "sort" => command.KeysAmong(arguments).Count > 1,
            "bitfield" => arguments.Skip(2).Any(static word => Is(word, "set") || Is(word, "incrby")),
            _ => !IsMove(command),
        };
    }

    /// <summary>Whether a script may add records after this write. An increment is no such write: queues number each new job so.</summary>
    internal static bool LetsScriptFinish(DataCommand command) =>
        command.IsWrite && (!command.Flags.HasFlag(DataFlags.Grows) || IsMove(command) || command.Name == "xgroup");

    private static bool IsMove(DataCommand command) => command.Name is "lmove" or "blmove" or "rpoplpush" or "brpoplpush";

    private static bool Is(ReadOnlyMemory<byte> argument, string word) => Ascii.EqualsIgnoreCase(argument.Span, word);
}
