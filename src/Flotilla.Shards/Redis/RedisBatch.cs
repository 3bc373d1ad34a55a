using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Redis;

/// <summary>
/// Redis commands that a replica runs together, without other writes between them: one that writes, or those of MULTI and EXEC.
/// </summary>
/// <remarks>
/// <para>Each command sees the effects of those before it, and has its own reply. An error in one undoes nothing. All records
/// that a batch writes get one version.</para>
/// <para>A batch that exceeds the limit for its writes or its replies fails as a whole. The result is then
/// <see cref="ResultCode.BadRequest"/>, and its value names the limit in ASCII. Below
/// <see cref="Raft.Membership.FormatLevel.WholeTransactions"/> it loses its later commands or its long replies instead.</para>
/// <code>
/// batch    = watched:varint   watched × (key:bytes  version)   command …  (1 or more, to the end)
/// command  = arguments:varint   arguments × bytes              the first is the name
/// replies  = reply:bytes …                                     one for each command, to the end; empty if it was not kept
/// </code>
/// </remarks>
public static class RedisBatch
{
    /// <summary>The most commands.</summary>
    public const int MaxCommands = 1000;

    /// <summary>The most arguments of all commands together, with their names.</summary>
    public const int MaxArguments = 50_000;

    /// <summary>The most bytes of all arguments and watched keys: one value of the largest size with its key.</summary>
    public const int MaxBytes = ReplicaOptions.LongestValueBytes + (64 << 10);

    /// <summary>The most bytes of all replies together. Part of the format: replicas must not differ.</summary>
    internal const int MaxReplyBytes = 2 * ReplicaOptions.LongestValueBytes;

    /// <summary>
    /// The most bytes of values that a batch may have written before its last command. Small commands can write much, and all replicas
    /// need the memory at once. Part of the format too.
    /// </summary>
    internal const long MaxWrittenBytes = 16 << 20;

    private const int LongestReadBytes = 512 << 20;

    private static readonly ReadOnlyMemory<byte> NotKept =
        "-ERR The command was executed, but its reply was too long to keep\r\n"u8.ToArray();

    /// <summary>A command for the log that runs Redis commands.</summary>
    /// <param name="commands">
    /// 1 to <see cref="MaxCommands"/> commands that <see cref="DataCommand"/> knows, each with its name as the first argument,
    /// and a valid number of arguments. All keys belong to one slot. The replica refuses others with
    /// <see cref="ResultCode.BadRequest"/>, <see cref="ResultCode.TooLarge"/> or <see cref="ResultCode.CrossShard"/>.
    /// </param>
    /// <param name="watched">
    /// Keys with the version that each record must have; <see cref="Version.None"/> for no record. If one has another,
    /// nothing runs, and the result is <see cref="ResultCode.VersionMismatch"/>.
    /// </param>
    public static Command Of(
        IReadOnlyList<IReadOnlyList<ReadOnlyMemory<byte>>> commands, IReadOnlyList<(ReadOnlyMemory<byte> Key, Version Version)> watched)
    {
        ArgumentNullException.ThrowIfNull(commands);
        ArgumentNullException.ThrowIfNull(watched);
        var first = commands.Count > 0 && commands[0].Count > 0 ? DataCommand.Find(commands[0][0].Span) : null;
        var key = first?.KeysOf(commands[0]).FirstOrDefault() ?? default;
        return new Command(CommandKind.RedisBatch, key, RedisBatchCodec.Encode(commands, watched), default, 0, 0);
    }

    /// <summary>The reply to each command as RESP3, in order. Empty unless the batch ran.</summary>
    /// <remarks>
    /// If the batch was sent again because its first answer was lost, a long reply may be lost for good. An error then says that
    /// the command was executed.
    /// </remarks>
    public static IReadOnlyList<ReadOnlyMemory<byte>> RepliesOf(in CommandResult result)
    {
        if (result.Code != ResultCode.Ok)
        {
            return [];
        }

        var replies = new List<ReadOnlyMemory<byte>>();
        var reader = new EncodedReader<MalformedPayloadException>(result.Value);
        while (reader.Remaining > 0)
        {
            var reply = reader.Bytes();
            replies.Add(reply.IsEmpty ? NotKept : reply);
        }

        return replies;
    }

    /// <summary>Runs a command that only reads in a server process.</summary>
    /// <param name="command">A command with a valid number of arguments.</param>
    /// <param name="records">The records under its keys; those that are missing are left out.</param>
    /// <param name="nowMs">The time in milliseconds since the Unix epoch, which decides how long a record has to live.</param>
    /// <returns>The reply as RESP3.</returns>
    public static ReadOnlyMemory<byte> Read(
        IReadOnlyList<ReadOnlyMemory<byte>> command, IReadOnlyList<Data.Record> records, long nowMs)
    {
        ArgumentNullException.ThrowIfNull(command);
        ArgumentNullException.ThrowIfNull(records);
        var reply = new ReplyWriter(LongestReadBytes);
        if (command.Count == 0 || DataCommand.Find(command[0].Span) is not { IsWrite: false } known || !known.Accepts(command.Count))
        {
            throw new ArgumentException("Only a valid command that reads can run outside of a log.", nameof(command));
        }

        known.Run(new DataRun(known, command, new FetchedRecords(new RecordsByKey(records), nowMs), reply));
        return reply.IsTooLong ? NotKept : reply.Written;
    }

    /// <summary>The commands of a batch with their arguments, in order. They share its memory.</summary>
    /// <exception cref="MalformedPayloadException">The command is no valid batch.</exception>
    public static IReadOnlyList<(DataCommand Command, IReadOnlyList<ReadOnlyMemory<byte>> Arguments)> CommandsOf(in Command batch) =>
        RedisBatchCodec.Decode(batch.Value).Commands;

    /// <summary>The watched keys of a batch with their versions.</summary>
    /// <exception cref="MalformedPayloadException">The command is no valid batch.</exception>
    public static IReadOnlyList<(ReadOnlyMemory<byte> Key, Version Version)> WatchedOf(in Command batch) =>
        RedisBatchCodec.Decode(batch.Value).Watched;

    /// <summary>Why this replica refuses a batch before it goes into the log; null if it does not.</summary>
    internal static ResultCode? Refusal(in Command batch, ReplicaOptions options)
    {
        if (batch.Value.Length > MaxBytes)
        {
            return ResultCode.TooLarge;
        }

        DecodedBatch decoded;
        try
        {
            decoded = RedisBatchCodec.Decode(batch.Value);
        }
        catch (MalformedPayloadException)
        {
            return ResultCode.BadRequest;
        }

        var slot = Slot.Of(batch.Key.Span);
        var isOfOneSlot = true;
        foreach (var (key, _) in decoded.Watched)
        {
            isOfOneSlot &= Slot.Of(key.Span) == slot;
        }

        foreach (var (command, arguments) in decoded.Commands)
        {
            var longestKey = command.MayAdd ? options.MaxKeyBytes : ReplicaOptions.LongestKeyBytes;
            for (var at = 0; at < arguments.Count; at++)
            {
                var isKey = command.IsKey(at, arguments.Count);
                if (arguments[at].Length > (isKey ? longestKey : options.MaxValueBytes))
                {
                    return ResultCode.TooLarge;
                }

                isOfOneSlot &= !isKey || Slot.Of(arguments[at].Span) == slot;
            }
        }

        return isOfOneSlot ? null : ResultCode.CrossShard;
    }

    /// <summary>
    /// What is stored of the value in a result, for repeated attempts. Only that of a batch can be too long. Its replies are kept
    /// as long as there is room for them.
    /// </summary>
    internal static ReadOnlyMemory<byte> Kept(in CommandResult result)
    {
        if (result.Value.Length <= ExactlyOnce.RecordedResult.MaxValueBytes)
        {
            return result.Value;
        }

        // Each reply needs one byte, even if it is not kept.
        var left = ExactlyOnce.RecordedResult.MaxValueBytes - MaxCommands;
        var kept = new EncodedWriter(ExactlyOnce.RecordedResult.MaxValueBytes);
        var reader = new EncodedReader<MalformedPayloadException>(result.Value);
        while (reader.Remaining > 0)
        {
            var reply = reader.Bytes();
            var fits = Encoded.BytesSize(reply.Length) <= left;
            kept.Bytes(fits ? reply.Span : []);
            left -= fits ? Encoded.BytesSize(reply.Length) : 0;
        }

        return kept.ToArray();
    }
}
