using System.Text;

namespace Flotilla.Redis;

/// <summary>
/// Decides which Redis commands may need more space, so that a shard without free space can refuse them. Only a leader checks this, before
/// it logs a command. So these rules may differ between releases.
/// </summary>
public static class Growth
{
    /// <summary>Whether a command may need more space for records. A script is judged by its commands while it runs.</summary>
    /// <param name="command">The command.</param>
    /// <param name="arguments">All arguments, with the name.</param>
    /// <param name="exists">Whether a key certainly has a record.</param>
    public static bool IsPossible(DataCommand command, ReadOnlyMemory<byte>[] arguments, Func<ReadOnlyMemory<byte>, bool> exists)
    {
        ArgumentNullException.ThrowIfNull(command);
        ArgumentNullException.ThrowIfNull(arguments);
        ArgumentNullException.ThrowIfNull(exists);

        // The scripting group includes the internal commands that store a loaded script. They stay allowed on a full shard, because
        // client libraries must load a script before they can release a lock with it.
        if (!command.Flags.HasFlag(DataFlags.Grows) || command.Group == DataCommands.ScriptingGroup)
        {
            return false;
        }

        return command.Name switch
        {
            // These only move an element, or replace a number.
            "lmove" or "blmove" or "rpoplpush" or "brpoplpush" or "xsetid" => false,
            "incr" or "decr" or "incrby" or "decrby" => !exists(arguments[1]),

            // These grow only with certain subcommands or options. The second key of SORT is the destination of STORE.
            "xgroup" => Is(arguments[1], "create") || Is(arguments[1], "createconsumer"),
            "sort" => command.KeysAmong(arguments).Count > 1,
            "bitfield" => arguments.Skip(2).Any(static word => Is(word, "set") || Is(word, "incrby")),
            _ => true,
        };
    }

    /// <summary>
    /// The keys that a command may grow. If it only moves data, each comes with the source key, which shrinks by as much.
    /// </summary>
    /// <inheritdoc cref="IsPossible"/>
    public static IEnumerable<(ReadOnlyMemory<byte> Key, ReadOnlyMemory<byte>? Source)> TargetsOf(
        DataCommand command, ReadOnlyMemory<byte>[] arguments, Func<ReadOnlyMemory<byte>, bool> exists)
    {
        ArgumentNullException.ThrowIfNull(command);
        ArgumentNullException.ThrowIfNull(arguments);
        if (command.Name is "lmove" or "blmove" or "rpoplpush" or "brpoplpush" or "smove" or "rename" or "renamenx")
        {
            return [(arguments[2], arguments[1])];
        }

        return IsPossible(command, arguments, exists)
            ? command.NeededPermissions(arguments).Where(static key => key.IsWrite)
                .Select(static key => (key.Prefix, (ReadOnlyMemory<byte>?)null))
            : [];
    }

    /// <summary>Whether a command may add far more than its arguments have, since it fills a gap or copies from other keys.</summary>
    public static bool MayExceedArguments(DataCommand command) => command?.Name is { } name
        && (name.EndsWith("store", StringComparison.Ordinal)
            || name is "setrange" or "setbit" or "bitfield" or "bitop" or "copy" or "sort" or "pfmerge" or "rename" or "renamenx");

    private static bool Is(ReadOnlyMemory<byte> argument, string word) => Ascii.EqualsIgnoreCase(argument.Span, word);
}
