using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Redis.Elements;
using Flotilla.Redis.Streams;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>
/// Describes what a blocking Redis command such as <c>BLPOP</c> waits for: which keys, for how long, and for how many elements. The state
/// machine never blocks. It runs the command at once and replies with null if there is no element. The waiting happens outside it, in a
/// queue at the leader (<see cref="WaitMessage"/>).
/// </summary>
public sealed record BlockingCommand
{
    private BlockingCommand(RecordType type, KeyPositions keys, long timeoutMs, long demand)
    {
        Type = type;
        Keys = keys;
        TimeoutMs = timeoutMs;
        Demand = (int)Math.Min(demand, int.MaxValue);
    }

    /// <summary>How long the command waits; 0 means indefinitely.</summary>
    public long TimeoutMs { get; }

    internal RecordType Type { get; }

    /// <summary>The positions of the keys that the command reads elements from. For streams, one ID per key follows the keys.</summary>
    internal KeyPositions Keys { get; }

    /// <summary>The maximum number of elements that the command consumes, and so denies to other waiters: none for <c>XREAD</c>.</summary>
    internal int Demand { get; }

    /// <summary>The argument index of the consumer group of <c>XREADGROUP</c>; otherwise 0.</summary>
    internal int GroupAt { get; private init; }

    /// <summary>Null if the command does not wait, or if its arguments are invalid.</summary>
    public static BlockingCommand? Of(DataCommand command, ReadOnlyMemory<byte>[] arguments, long nowMs)
    {
        ArgumentNullException.ThrowIfNull(command);
        ArgumentNullException.ThrowIfNull(arguments);

        if (!command.MayBlock)
        {
            return null;
        }

        // The arguments are valid if a dry run on an empty database replies with null. XREADGROUP is exempt, because it would not find its
        // group there. It always runs once before it waits, and that run reports invalid arguments.
        if (command.Name != "xreadgroup" && !DryRunFindsNothing(command, arguments, nowMs))
        {
            return null;
        }

        var type = command.Group == "list" ? RecordType.List : RecordType.SortedSet;
        var keys = command.KeysAmong(arguments);
        return command.Name switch
        {
            "xread" or "xreadgroup" => OfStreamRead(keys, arguments),
            // These commands wait only for their source, which is the first key.
            "blmove" or "brpoplpush" => new(type, keys: new(1, 1), MsOf(arguments[^1]), demand: 1),
            // The timeout comes first. The last argument is a number only if there is a COUNT option.
            "blmpop" or "bzmpop" =>
                new(type, keys, MsOf(arguments[1]), IntegerText.TryParse(arguments[^1].Span, out var count) ? count : 1),
            _ => new(type, keys, MsOf(arguments[^1]), demand: 1),
        };
    }

    /// <summary>Whether a reply says that there was no element: it is a RESP3 null, or a RESP2 null array.</summary>
    public static bool IsNothing(ReadOnlyMemory<byte> reply) => reply.Span is [(byte)'_', ..] or [(byte)'*', (byte)'-', ..];

    private static BlockingCommand? OfStreamRead(KeyPositions keys, ReadOnlyMemory<byte>[] arguments)
    {
        var read = new ReadOptions(arguments);
        if (read is not { Error: null, BlockMs: { } timeoutMs })
        {
            return null;
        }

        var hasGroup = read.GroupAt != 0;
        return new(RecordType.Stream, keys, timeoutMs, demand: hasGroup ? read.Count : 0) { GroupAt = read.GroupAt };
    }

    private static bool DryRunFindsNothing(DataCommand command, ReadOnlyMemory<byte>[] arguments, long nowMs)
    {
        var call = new DataRun(new FetchedRecords([], nowMs));
        return call.Run(command, arguments, RedisBatch.MaxReplyBytes) == RunOutcome.Done && IsNothing(call.Reply.Last);
    }

    private static long MsOf(ReadOnlyMemory<byte> seconds) =>
        Doubles.TryParse(seconds.Span, out var number) ? (long)Math.Ceiling(number * 1000) : 0;
}
