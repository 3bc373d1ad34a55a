using System.Collections.Frozen;
using System.Text;

namespace Flotilla.Shards.Redis;

/// <summary>How Redis describes a command to clients that ask (<c>COMMAND INFO</c>).</summary>
[Flags]
public enum DataFlags
{
    /// <summary>It only reads.</summary>
    None = 0,

    /// <summary>It may write: <c>write</c>.</summary>
    Write = 1,

    /// <summary>It may need more memory, so a full node refuses it: <c>denyoom</c>.</summary>
    Grows = 2,

    /// <summary>Its time does not depend on the number of elements: <c>fast</c>.</summary>
    Fast = 4,
}

/// <summary>A Redis command for records. It depends only on its arguments, the records and the time.</summary>
public sealed class DataCommand
{
    private const int LongestName = 32;

    private static readonly FrozenDictionary<string, DataCommand> ByName =
        DataCommands.All.ToFrozenDictionary(static command => command.Name, StringComparer.OrdinalIgnoreCase);

    internal DataCommand(string name, int arity, DataFlags flags, (int First, int Last, int Step) keys, Action<DataRun> run) =>
        (Name, Arity, Flags, FirstKey, LastKey, KeyStep, Run) = (name, arity, flags, keys.First, keys.Last, keys.Step, run);

    /// <summary>All commands.</summary>
    public static IReadOnlyCollection<DataCommand> All => ByName.Values;

    /// <summary>The name in small letters.</summary>
    public string Name { get; }

    /// <summary>The number of arguments with the name. A negative one is the least number.</summary>
    public int Arity { get; }

    /// <summary>See <see cref="DataFlags"/>.</summary>
    public DataFlags Flags { get; }

    /// <summary>Whether it may write, so it must go into the log.</summary>
    public bool IsWrite => Flags.HasFlag(DataFlags.Write);

    /// <summary>The place of the first key among the arguments.</summary>
    public int FirstKey { get; }

    /// <summary>The place of the last key. A negative one counts from the end: -1 is the last argument.</summary>
    public int LastKey { get; }

    /// <summary>The distance from one key to the next.</summary>
    public int KeyStep { get; }

    /// <summary>Whether it may add a record. RENAME does so too, although it needs no more memory.</summary>
    internal bool MayAdd => Flags.HasFlag(DataFlags.Grows) || (IsWrite && LastKey > FirstKey);

    /// <summary>Runs the command, and writes its reply.</summary>
    internal Action<DataRun> Run { get; }

    internal string WrongCount => $"ERR wrong number of arguments for '{Name}' command";

    /// <summary>The command with this name, in any case; null for none.</summary>
    public static DataCommand? Find(ReadOnlySpan<byte> name)
    {
        Span<char> text = stackalloc char[LongestName];
        return name.Length <= LongestName
            && ByName.GetAlternateLookup<ReadOnlySpan<char>>().TryGetValue(text[..Encoding.Latin1.GetChars(name, text)], out var command)
                ? command : null;
    }

    /// <summary>The error for a wrong number of arguments in the words of Redis, with its code; null if the number is right.</summary>
    /// <param name="arguments">All arguments, with the name.</param>
    public string? Refusal(IReadOnlyList<ReadOnlyMemory<byte>> arguments)
    {
        ArgumentNullException.ThrowIfNull(arguments);
        return Takes(arguments.Count) ? null : WrongCount;
    }

    /// <summary>The keys among the arguments, in their order.</summary>
    /// <param name="arguments">All arguments, with the name.</param>
    public IEnumerable<ReadOnlyMemory<byte>> KeysOf(IReadOnlyList<ReadOnlyMemory<byte>> arguments)
    {
        ArgumentNullException.ThrowIfNull(arguments);
        for (var at = FirstKey; IsKey(at, arguments.Count); at += KeyStep)
        {
            yield return arguments[at];
        }
    }

    /// <summary>Whether the command can have this number of arguments, with the name.</summary>
    internal bool Takes(int count) => Arity < 0 ? count >= -Arity : count == Arity;

    /// <summary>Whether the argument in a place is a key.</summary>
    internal bool IsKey(int at, int count) =>
        at >= FirstKey && at < count && at <= (LastKey < 0 ? count + LastKey : LastKey) && (at - FirstKey) % KeyStep == 0;
}
