using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Scripting;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>
/// A decoded <see cref="RedisBatch"/>: Redis commands that a shard runs together. Its keys and arguments are slices of the encoded bytes.
/// </summary>
/// <param name="Head">The settings that apply to all commands.</param>
/// <param name="Watched">The keys of the watched records, with their versions.</param>
/// <param name="Commands">The commands with their arguments, in order.</param>
public sealed record DecodedBatch(
    BatchHead Head,
    IReadOnlyList<(ReadOnlyMemory<byte> Key, Version Version)> Watched,
    IReadOnlyList<(DataCommand Command, ReadOnlyMemory<byte>[] Arguments)> Commands)
{
    /// <summary>
    /// In a batch that <see cref="FetchesAsItRuns"/>, a command with at most this many keys loads its records only when it runs. The
    /// records of commands with more keys are loaded before the batch begins.
    /// </summary>
    private const int MaxKeysLoadedLate = 4;

    /// <summary>How many commands at the start of a batch get their records beforehand, so that these reads overlap.</summary>
    private const int CommandsLoadedEarly = 64;

    /// <summary>Whether the batch needs the limits of a <see cref="LargeBatch"/> even without its pub/sub messages.</summary>
    public bool IsLarge { get; init; }

    /// <summary>Whether a command is <see cref="DataCommand.Publish"/>. The calls of scripts do not count.</summary>
    public bool Publishes { get; init; }

    /// <summary>
    /// Whether the batch may pause to load records from the disk while it runs, and while its changes are written. Other batches load all
    /// their records before they begin.
    /// </summary>
    public bool FetchesAsItRuns => IsLarge || Head.Guard is not null;

    /// <summary>
    /// The commands, with each script that the leader has run replaced by the commands that it called (<see cref="ScriptTrace"/>).
    /// </summary>
    public IEnumerable<(DataCommand Command, ReadOnlyMemory<byte>[] Arguments)> Expanded =>
        Head.HasScripts ? Commands.SelectMany(ScriptTrace.Expand) : Commands;

    /// <summary>The lowest format level at which replicas can run it.</summary>
    public int Level
    {
        get
        {
            var isOrdered = Head.Form == BatchForm.Pipeline || Head.Start is not null;
            var watchesMoment = Head.Prefix.IsEmpty && Watched.Count > 0 && WatchedMissingKeys.Any();
            var levelOfOrder = isOrdered ? FormatLevel.OrderedPipelines : FormatLevel.Oldest;
            var levelOfWatch = watchesMoment ? FormatLevel.WatchedMissingKeys : FormatLevel.Oldest;
            return Math.Max(Math.Max(levelOfOrder, levelOfWatch), Commands.Max(static call => call.Command.Level));
        }
    }

    /// <summary>The watched keys that were missing at their <c>WATCH</c>, each with its <see cref="WatchMoment"/>.</summary>
    public IEnumerable<(ReadOnlyMemory<byte> Key, Version Moment)> WatchedMissingKeys =>
        Watched.Where(watched => WatchMoment.Is(Head, watched.Version));

    /// <summary>Whether any command operates on the whole database.</summary>
    public bool HasRange => !Head.Prefix.IsEmpty && Commands.Any(static call => call.Command.IsOfDatabase);

    /// <summary>Whether any command also reads keys of its slot that it does not name.</summary>
    public bool ReadsByPattern => Expanded.Any(static call => call.Command.FindPrefixes?.Invoke(call.Arguments).Any() == true);

    /// <summary>The keys of the records that the commands name. One that works on the whole database names its prefix.</summary>
    public IEnumerable<(DataCommand Command, ReadOnlyMemory<byte> Key)> Keys() => KeysOf(Expanded);

    /// <summary>The keys whose records must be in memory together when the batch begins. All releases must agree on them.</summary>
    public IEnumerable<(DataCommand Command, ReadOnlyMemory<byte> Key)> KeysToBegin() => FetchesAsItRuns
        ? KeysOf(Expanded.Where(IsLoadedEarly))
        : Keys();

    /// <summary>The given key, the watched keys, and then those of <see cref="Keys"/>.</summary>
    internal ReadOnlyMemory<byte>[] KeysBehind(ReadOnlyMemory<byte> first)
    {
        // Most commands have one key.
        var keys = new ReadOnlyMemory<byte>[1 + Watched.Count + Commands.Count];
        var count = 0;
        keys[count++] = first;
        foreach (var (key, _) in Watched)
        {
            keys[count++] = key;
        }

        foreach (var (_, key) in Keys())
        {
            if (count == keys.Length)
            {
                Array.Resize(ref keys, 2 * count);
            }

            keys[count++] = key;
        }

        Array.Resize(ref keys, count);
        return keys;
    }

    private static bool IsLoadedEarly((DataCommand Command, ReadOnlyMemory<byte>[] Arguments) call, int position) =>
        position < CommandsLoadedEarly || call.Command.KeysAmong(call.Arguments).Count > MaxKeysLoadedLate;

    private IEnumerable<(DataCommand Command, ReadOnlyMemory<byte> Key)> KeysOf(
        IEnumerable<(DataCommand Command, ReadOnlyMemory<byte>[] Arguments)> commands)
    {
        foreach (var (command, arguments) in commands)
        {
            if (command.IsOfDatabase)
            {
                yield return (command, Head.Prefix);
                continue;
            }

            var keys = command.KeysAmong(arguments);
            for (var i = 0; i < keys.Count; i++)
            {
                yield return (command, RedisDatabase.KeyOf(Head.Prefix, arguments[keys[i]]));
            }
        }
    }
}
