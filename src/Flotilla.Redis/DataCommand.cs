using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Redis;

/// <summary>The properties of a command. <c>COMMAND INFO</c> reports them under the names that Redis uses.</summary>
[Flags]
public enum DataFlags
{
    /// <summary>The command only reads.</summary>
    None = 0,

    /// <summary>The command may write: <c>write</c>.</summary>
    Write = 1,

    /// <summary>The command may need more memory, so a full node refuses it: <c>denyoom</c>.</summary>
    Grows = 2,

    /// <summary>The command's run time does not depend on the number of elements: <c>fast</c>.</summary>
    Fast = 4,

    /// <summary>The command's reply may be as long as a value.</summary>
    Returns = 8,

    /// <summary>Outside of transactions and scripts, the command may wait for elements: <c>blocking</c>.</summary>
    Blocks = 16,

    /// <summary>The command may rewrite all elements of its collections. Redis has no name for this.</summary>
    Copies = 32,

    /// <summary>The command can't be split (<see cref="Joining"/>), but runs as a transaction if its keys are in several slots.</summary>
    Spans = 64,

    /// <summary>The command only inspects its keys, so it does not protect them from eviction.</summary>
    Inspects = 128,

    /// <summary>The command protects its keys from eviction even if its client has set <c>CLIENT NO-TOUCH</c>.</summary>
    Touches = 256,
}

/// <summary>How the replies for single keys become one, if a command may be split because its keys have several slots.</summary>
public enum Joining
{
    /// <summary>The command can't be split.</summary>
    None,

    /// <summary>The reply is the sum of the replies for the single keys.</summary>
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

    private static readonly byte[] PublishName = Encoding.ASCII.GetBytes(DataCommands.PublishName);

    internal DataCommand(string name, int arity, DataFlags flags, (int First, int Last, int Step) keys, Action<DataRun> run)
        : base(name, arity)
    {
        Flags = flags;
        (FirstKey, LastKey, KeyStep) = keys;
        Run = run;
    }

    /// <summary>All commands.</summary>
    public static IReadOnlyCollection<DataCommand> All { get; } = DataCommands.All;

    /// <summary>
    /// The internal command that publishes a message when its script or transaction commits. Clients can't call it. Its arguments come from
    /// <see cref="ArgumentsToPublish"/>.
    /// </summary>
    public static DataCommand Publish { get; } = Table.Find(PublishName)!;

    /// <summary>See <see cref="DataFlags"/>.</summary>
    public DataFlags Flags { get; }

    /// <summary>Whether the command may write. Writes go into the log.</summary>
    public bool IsWrite => (Flags & DataFlags.Write) != DataFlags.None;

    /// <summary>See <see cref="DataFlags.Blocks"/>.</summary>
    public bool MayBlock => (Flags & DataFlags.Blocks) != DataFlags.None;

    /// <summary>See <see cref="DataFlags.Copies"/>.</summary>
    public bool Copies => (Flags & DataFlags.Copies) != DataFlags.None;

    /// <summary>Whether its keys may have several slots outside of a <c>MULTI</c>.</summary>
    public bool MaySpanSlots => Joining != Joining.None || (Flags & DataFlags.Spans) != DataFlags.None;

    /// <summary>Whether the command is <c>EVAL</c> or one of its variants.</summary>
    public bool IsScript { get; init; }

    /// <summary>Whether the command goes to the leader and into the log. A script does so even if it only reads.</summary>
    public bool IsLogged => IsWrite || IsScript;

    /// <summary>The command's category in Redis, such as <c>hash</c>.</summary>
    public string Group { get; init; } = "";

    /// <summary>The format level that a shard needs for the command.</summary>
    public int Level { get; init; } = FormatLevel.Oldest;

    /// <summary>Whether a node may turn the command into gets, puts and deletes, which the modes without a log serve too.</summary>
    public bool WorksWithoutLog { get; init; }

    /// <summary>See <see cref="Joining"/>.</summary>
    public Joining Joining { get; init; }

    /// <summary>An option that has the effect of <see cref="DataFlags.Returns"/>; null for none.</summary>
    public string? ReturnsWith { get; init; }

    /// <summary>The index of its first option, if <c>MATCH</c> is among them; else 0.</summary>
    public int MatchFrom { get; init; }

    /// <summary>Finds the prefixes of keys that the command reads without naming them. The user needs permission to read them.</summary>
    public Func<IReadOnlyList<ReadOnlyMemory<byte>>, IEnumerable<ReadOnlyMemory<byte>>>? FindPrefixes { get; init; }

    /// <summary>For a write that only reads its other keys: finds the index of the key that it may change, or 0 for none.</summary>
    public Func<IReadOnlyList<ReadOnlyMemory<byte>>, int>? FindDestination { get; init; }

    /// <summary>Whether the command names no keys, and works on a whole <see cref="RedisDatabase"/> instead.</summary>
    public bool IsOfDatabase => FirstKey == 0 && FindKeys is null;

    /// <summary>Whether the command may create a record: it may grow, or it writes several keys, as <c>RENAME</c> does.</summary>
    public bool MayAdd => Flags.HasFlag(DataFlags.Grows) || (IsWrite && LastKey > FirstKey);

    /// <summary>Runs the command, and writes its reply.</summary>
    internal Action<DataRun> Run { get; }

    /// <summary>The command with this name, in any case; null for none.</summary>
    public static DataCommand? Find(ReadOnlySpan<byte> name) => Table.Find(name);

    /// <summary>The arguments of <see cref="Publish"/>, with its name.</summary>
    /// <param name="channel">The channel, under the name that nodes use internally (<see cref="ChannelNames"/>).</param>
    /// <param name="payload">The message.</param>
    public static ReadOnlyMemory<byte>[] ArgumentsToPublish(ReadOnlyMemory<byte> channel, ReadOnlyMemory<byte> payload) =>
        [PublishName, channel, payload];

    /// <summary>Whether eviction counts the command's lookups as uses of the records, by the rules of Redis.</summary>
    /// <param name="isNoTouch">Whether the client has set <c>CLIENT NO-TOUCH</c>.</param>
    public bool CountsAsUse(bool isNoTouch) =>
        isNoTouch ? (Flags & DataFlags.Touches) != DataFlags.None : (Flags & DataFlags.Inspects) == DataFlags.None;

    /// <summary>The keys, or beginnings of keys, that a user must be allowed to read or to write, without the database's prefix.</summary>
    /// <param name="arguments">All arguments, with the name.</param>
    public IEnumerable<(ReadOnlyMemory<byte> Prefix, bool IsWrite)> NeededPermissions(IReadOnlyList<ReadOnlyMemory<byte>> arguments)
    {
        if (IsOfDatabase)
        {
            yield return (default, IsWrite); // The empty prefix covers all keys.
        }

        var keys = KeysAmong(arguments);
        var destination = FindDestination?.Invoke(arguments);
        for (var i = 0; i < keys.Count; i++)
        {
            var isWritten = destination is null ? IsWrite : keys[i] == destination;
            yield return (arguments[keys[i]], isWritten);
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
        var keys = KeysAmong(arguments);
        for (var i = 0; i < keys.Count; i++)
        {
            yield return arguments[keys[i]];
        }
    }
}
