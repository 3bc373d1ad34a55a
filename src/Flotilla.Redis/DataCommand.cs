using Flotilla.Primitives;

namespace Flotilla.Redis;

/// <summary>What a command does. Clients that ask (<c>COMMAND INFO</c>) are told the names of Redis.</summary>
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

    /// <summary>Its reply may be as long as a value.</summary>
    Returns = 8,

    /// <summary>Outside of transactions and scripts it may wait for elements: <c>blocking</c>.</summary>
    Blocks = 16,

    /// <summary>It may write all elements of its collections again. Redis has no name for this.</summary>
    Copies = 32,

    /// <summary>It writes nothing of what a record had before. Only logs below <see cref="FormatLevel.WholeTransactions"/> care.</summary>
    Overwrites = 64,

    /// <summary>With keys of several slots it runs as a transaction, although it can't be split (<see cref="Joining"/>).</summary>
    Spans = 128,
}

/// <summary>How the replies for single keys become one, if a command may be split because its keys have several slots.</summary>
public enum Joining
{
    /// <summary>It can't be split.</summary>
    None,

    /// <summary>Their sum.</summary>
    Sum,

    /// <summary>An array of the values.</summary>
    Values,

    /// <summary>OK.</summary>
    Ok,
}

/// <summary>A Redis command for records. It depends only on its arguments, the records and the time.</summary>
public sealed record DataCommand : CommandSpec
{
    private static readonly CommandTable<DataCommand> Table = new(DataCommands.All.Concat(DataCommands.OfNodes));

    internal DataCommand(string name, int arity, DataFlags flags, (int First, int Last, int Step) keys, Action<DataRun> run)
        : base(name, arity) => (Flags, FirstKey, LastKey, KeyStep, Run) = (flags, keys.First, keys.Last, keys.Step, run);

    /// <summary>All commands.</summary>
    public static IReadOnlyCollection<DataCommand> All { get; } = DataCommands.All;

    /// <summary>See <see cref="DataFlags"/>.</summary>
    public DataFlags Flags { get; }

    /// <summary>Whether it may write. Then it goes into the log.</summary>
    public bool IsWrite => (Flags & DataFlags.Write) != DataFlags.None;

    /// <summary>See <see cref="DataFlags.Blocks"/>.</summary>
    public bool MayBlock => (Flags & DataFlags.Blocks) != DataFlags.None;

    /// <summary>See <see cref="DataFlags.Copies"/>.</summary>
    public bool Copies => (Flags & DataFlags.Copies) != DataFlags.None;

    /// <summary>Whether its keys may have several slots outside of a <c>MULTI</c>.</summary>
    public bool MaySpanSlots => Joining != Joining.None || (Flags & DataFlags.Spans) != DataFlags.None;

    /// <summary>It is <c>EVAL</c> or one of its forms.</summary>
    public bool IsScript { get; init; }

    /// <summary>It goes to the leader and into the log. A script does so even if it only reads.</summary>
    public bool IsLogged => IsWrite || IsScript;

    /// <summary>Its category in Redis, such as <c>hash</c>.</summary>
    public string Group { get; init; } = "";

    /// <summary>The lowest format level at which replicas know it.</summary>
    public int Level { get; init; } = FormatLevel.RedisCommands;

    /// <summary>See <see cref="Joining"/>.</summary>
    public Joining Joining { get; init; }

    /// <summary>An option that has the effect of <see cref="DataFlags.Returns"/>; null for none.</summary>
    public string? ReturnsWith { get; init; }

    /// <summary>The index of its first option, if <c>MATCH</c> is among them; else 0.</summary>
    public int MatchFrom { get; init; }

    /// <summary>Finds what the keys begin with that it reads beside those that it names. The user must be allowed to read them.</summary>
    public Func<IReadOnlyList<ReadOnlyMemory<byte>>, IEnumerable<ReadOnlyMemory<byte>>>? FindPrefixes { get; init; }

    /// <summary>For a write that only reads its other keys: finds the index of the key that it may change, or 0 for none.</summary>
    public Func<IReadOnlyList<ReadOnlyMemory<byte>>, int>? FindDestination { get; init; }

    /// <summary>It names no keys, but works on all of a <see cref="RedisDatabase"/>.</summary>
    public bool IsOfDatabase => FirstKey == 0 && FindKeys is null;

    /// <summary>Whether it may add a record. RENAME does so too, although it needs no more memory.</summary>
    public bool MayAdd => Flags.HasFlag(DataFlags.Grows) || (IsWrite && LastKey > FirstKey);

    /// <summary>Runs the command, and writes its reply.</summary>
    internal Action<DataRun> Run { get; }

    /// <summary>The command with this name, in any case; null for none.</summary>
    public static DataCommand? Find(ReadOnlySpan<byte> name) => Table.Find(name);

    /// <summary>The keys, or beginnings of keys, that a user must be allowed to read or to write, without the database's prefix.</summary>
    /// <param name="arguments">All arguments, with the name.</param>
    public IEnumerable<(ReadOnlyMemory<byte> Prefix, bool IsWrite)> NeededPermissions(IReadOnlyList<ReadOnlyMemory<byte>> arguments)
    {
        if (IsOfDatabase)
        {
            yield return (default, IsWrite);
        }

        var keys = KeysAmong(arguments);
        var destination = FindDestination?.Invoke(arguments);
        for (var i = 0; i < keys.Count; i++)
        {
            yield return (arguments[keys[i]], destination is null ? IsWrite : keys[i] == destination);
        }

        foreach (var prefix in FindPrefixes?.Invoke(arguments) ?? [])
        {
            yield return (prefix, false);
        }
    }

    /// <summary>The keys among the arguments, in their order.</summary>
    /// <param name="arguments">All arguments, with the name.</param>
    public IEnumerable<ReadOnlyMemory<byte>> KeysOf(IReadOnlyList<ReadOnlyMemory<byte>> arguments)
    {
        ArgumentNullException.ThrowIfNull(arguments);
        for (var (keys, i) = (KeysAmong(arguments), 0); i < keys.Count; i++)
        {
            yield return arguments[keys[i]];
        }
    }
}
