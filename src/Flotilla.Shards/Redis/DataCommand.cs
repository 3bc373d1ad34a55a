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
public sealed record DataCommand : CommandSpec
{
    private static readonly CommandTable<DataCommand> Table = new(DataCommands.All);

    internal DataCommand(string name, int arity, DataFlags flags, (int First, int Last, int Step) keys, Action<DataRun> run)
        : base(name, arity) => (Flags, FirstKey, LastKey, KeyStep, Run) = (flags, keys.First, keys.Last, keys.Step, run);

    /// <summary>All commands.</summary>
    public static IReadOnlyCollection<DataCommand> All { get; } = DataCommands.All;

    /// <summary>See <see cref="DataFlags"/>.</summary>
    public DataFlags Flags { get; }

    /// <summary>Whether it may write, so it must go into the log.</summary>
    public bool IsWrite => Flags.HasFlag(DataFlags.Write);

    /// <summary>Whether it may add a record. RENAME does so too, although it needs no more memory.</summary>
    internal bool MayAdd => Flags.HasFlag(DataFlags.Grows) || (IsWrite && LastKey > FirstKey);

    /// <summary>Runs the command, and writes its reply.</summary>
    internal Action<DataRun> Run { get; }

    /// <summary>The command with this name, in any case; null for none.</summary>
    public static DataCommand? Find(ReadOnlySpan<byte> name) => Table.Find(name);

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
}
