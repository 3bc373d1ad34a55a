using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Results;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>
/// Redis commands for one slot that travel together, and that a replica runs in their order (docs/internals/redis.md). A batch is either a
/// transaction, or a <em>sub-batch</em>: a piece of a pipeline, whose commands take effect separately. Its <em>head</em>
/// (<see cref="BatchHead"/>) says which. Batches of old format levels have no head.
/// </summary>
/// <remarks>
/// <para>Each command sees the effects of those before it, and has its own reply. An error in one undoes nothing. A result may have fewer
/// replies than there are commands, or none: the others have not run, and may be sent again.</para>
/// <para>A transaction that exceeds a limit which Redis does not have fails as a whole. The result is then
/// <see cref="ResultCode.BadRequest"/>, and its value names the limit in ASCII.</para>
/// <code>
/// batch    = [head]   watched:varint   watched × (key:bytes  version)   command …  (1 or more, to the end)
/// head     = 0:u8  0:u8   form:u8 (BatchForm, not 0)   prefix:bytes   replyBytes:varint   flags:u8   [permissions:bytes]  [start]  [guard]
///            since format level 8; flags: 1 = RESP2; 2 = scripts, so permissions follow; 4 = a guard follows (since level 9);
///            8 = the replies of scripts report their keys; 16 = CLIENT NO-TOUCH (both since level 10);
///            32 = a start follows (since level 11)
/// start    = group:varint   index:varint (ReadStart)
/// guard    = mark:u64   next:u64   due:varint (ScriptGuard)
/// command  = arguments:varint   arguments × bytes              the first is the name
/// replies  = (reply:bytes  [found:varint]) …                   found: only for pipelines; a reply is empty if it was not kept
/// </code>
/// </remarks>
public static class RedisBatch
{
    /// <summary>The maximum number of commands in a sub-batch, and in a batch without a head.</summary>
    public const int MaxCommands = 1000;

    /// <summary>The maximum number of commands in a <see cref="BatchForm.Transaction"/> that is not a <see cref="LargeBatch"/>.</summary>
    public const int MaxTransactionCommands = 10_000;

    /// <summary>The maximum number of commands in a batch that operate on a whole database.</summary>
    public const int MaxOfDatabase = 8;

    /// <summary>The most arguments of all commands together, with their names.</summary>
    public const int MaxArguments = 50_000;

    /// <summary>The most bytes of all arguments and watched keys: one value of the largest size with its key.</summary>
    public const int MaxBytes = DataRun.LongestValueBytes + (64 << 10);

    /// <summary>The most bytes of all replies together. Part of the format: replicas must not differ.</summary>
    public const int MaxReplyBytes = DataRun.MaxReplyBytes;

    /// <summary>
    /// The maximum total size of all writes in a batch with more than <see cref="MaxCommands"/> commands. Repeated writes to one key all
    /// count. Part of the format.
    /// </summary>
    internal const long MaxCopiedBytes = 1 << 30;

    /// <summary>The longest value of a result.</summary>
    internal const int MaxResultBytes = MaxReplyBytes + (LargeBatch.MaxCommands * ReplyWriter.FrameBytes);

    private static readonly ReadOnlyMemory<byte> NotKept =
        "-ERR The command was executed, but its reply was too long to keep\r\n"u8.ToArray();

    /// <summary>The placeholder key whose slot receives commands without a key, such as those with a wrong key count.</summary>
    public static ReadOnlyMemory<byte> NoKey { get; } = "-"u8.ToArray();

    /// <summary>A request that runs Redis commands. A sub-batch that only reads stays out of the log.</summary>
    /// <param name="commands">
    /// One or more commands that <see cref="DataCommand"/> knows, each with its name as the first argument,
    /// and a valid number of arguments. All keys belong to one slot. The replica refuses others with
    /// <see cref="ResultCode.BadRequest"/>, <see cref="ResultCode.TooLarge"/> or <see cref="ResultCode.CrossShard"/>.
    /// </param>
    /// <param name="watched">
    /// Keys with the version that each record must have; <see cref="Version.None"/> for no record. If one has another,
    /// nothing runs, and the result is <see cref="ResultCode.VersionMismatch"/>.
    /// </param>
    /// <param name="head">The settings that apply to all commands.</param>
    public static Command Of(
        IReadOnlyList<IReadOnlyList<ReadOnlyMemory<byte>>> commands, IReadOnlyList<(ReadOnlyMemory<byte> Key, Version Version)> watched,
        BatchHead head = default)
    {
        ArgumentNullException.ThrowIfNull(commands);
        ArgumentNullException.ThrowIfNull(watched);

        // The request is routed by its first key. Without one, it is routed by its database's prefix, or else by a placeholder.
        var fallbackKey = head.Prefix.IsEmpty ? NoKey : default;
        var key = RedisDatabase.KeyOf(head.Prefix, FirstKeyOf(commands) ?? fallbackKey);
        var hasScripts = commands.Any(static words => words.Count > 0 && DataCommand.Find(words[0].Span) is { IsScript: true });
        head = head with { HasScripts = hasScripts };
        var bypassesLog =
            head.Form == BatchForm.SubBatch && commands.All(static words => DataCommand.Find(words[0].Span) is { IsLogged: false });
        var kind = bypassesLog ? CommandKind.RedisRead : CommandKind.RedisBatch;
        return new Command(kind, key, RedisBatchCodec.Encode(head, commands, watched), default, 0, 0);
    }

    /// <summary>The reply to each command of a transaction as RESP3, in order. Empty unless the transaction ran.</summary>
    /// <remarks>
    /// If a batch without a head was resent because its first response was lost, a long reply may be lost permanently. An error in its
    /// place then says that the command was executed.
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

    /// <summary>Takes the first of the replies to a sub-batch. False if there is none.</summary>
    /// <param name="replies">The rest of the result's value.</param>
    /// <param name="reply">The reply as RESP3.</param>
    /// <param name="found">How many records the reply's command has found.</param>
    public static bool TryTakeReply(ref ReadOnlyMemory<byte> replies, out ReadOnlyMemory<byte> reply, out int found)
    {
        var reader = new EncodedReader<MalformedPayloadException>(replies);
        reply = replies.IsEmpty ? default : reader.Bytes();
        found = replies.IsEmpty ? 0 : reader.Int32(0, int.MaxValue);
        replies = replies[reader.At..];
        return !reply.IsEmpty;
    }

    /// <summary>How many client requests a result answers: more than one only for a part of a pipeline.</summary>
    public static int CountOf(in Command command, in CommandResult result)
    {
        var isAnsweredSubBatch = result.Code == ResultCode.Ok && FormOf(in command) is BatchForm.SubBatch or BatchForm.Pipeline;
        var replies = isAnsweredSubBatch ? result.Value : default;
        var count = 0;
        while (!replies.IsEmpty && TryTakeReply(ref replies, out _, out _))
        {
            count++;
        }

        return Math.Max(1, count);
    }

    /// <summary>The parts of a batch.</summary>
    /// <exception cref="MalformedPayloadException">The command is no valid batch.</exception>
    public static DecodedBatch Decode(in Command batch) => RedisBatchCodec.Decode(batch.Value);

    /// <summary>Whether a transaction was refused because it lists a database that replicas cannot hold at once.</summary>
    public static bool ListsTooMuch(in CommandResult result) =>
        result.Code == ResultCode.BadRequest && System.Text.Ascii.Equals(result.Value.Span, ExceededLimit.ListsTooMuch);

    /// <summary>Whether a valid batch has scripts. It reads only the head.</summary>
    public static bool HasScripts(in Command batch) => RedisBatchCodec.HeadOf(batch.Value).HasScripts;

    /// <summary>Whether a valid command is a batch of reads with a <see cref="BatchHead.Start"/>. It reads only the head.</summary>
    public static bool HasStart(in Command command) =>
        command.Kind == CommandKind.RedisRead && RedisBatchCodec.HeadOf(command.Value).Start is not null;

    /// <summary>Whether a valid command has a script, or is a transaction or a step of one. No other command can publish.</summary>
    public static bool IsScriptOrTransaction(in Command command) => command.Kind switch
    {
        CommandKind.RedisBatch => FormOf(in command) == BatchForm.Transaction || HasScripts(in command),
        CommandKind.Transact => true,
        _ => false,
    };

    /// <summary>The form of a batch; null for another command.</summary>
    public static BatchForm? FormOf(in Command command) =>
        command.Kind is CommandKind.RedisBatch or CommandKind.RedisRead ? RedisBatchCodec.FormOf(command.Value.Span) : null;

    /// <summary>
    /// The part of a result's value that is stored for retries. Only the value of a batch without a head can be too long to store in full.
    /// Its replies are kept as long as they fit.
    /// </summary>
    internal static ReadOnlyMemory<byte> Kept(in CommandResult result)
    {
        if (result.Value.Length <= RecordedResult.MaxValueBytes)
        {
            return result.Value;
        }

        // One byte is set aside for each possible command, because a reply that is not kept is still written as an empty string.
        var bytesLeft = RecordedResult.MaxValueBytes - MaxCommands;
        var kept = new EncodedWriter(RecordedResult.MaxValueBytes);
        var reader = new EncodedReader<MalformedPayloadException>(result.Value);
        while (reader.Remaining > 0)
        {
            var reply = reader.Bytes();
            var encodedBytes = Encoded.BytesSize(reply.Length);
            if (encodedBytes <= bytesLeft)
            {
                kept.Bytes(reply.Span);
                bytesLeft -= encodedBytes;
            }
            else
            {
                kept.Bytes([]);
            }
        }

        return kept.ToArray();
    }

    /// <summary>Whether a batch of this slot may access a key that it has not named (<see cref="IDataRecords.MayUse"/>).</summary>
    internal static bool MayUse(ReadOnlySpan<byte> key, Slot slot) =>
        key.Length is > 0 and <= CommandRules.LongestKeyBytes && Slot.Of(key) == slot && !Data.HiddenRange.Contains(key);

    private static ReadOnlyMemory<byte>? FirstKeyOf(IReadOnlyList<IReadOnlyList<ReadOnlyMemory<byte>>> commands)
    {
        foreach (var arguments in commands)
        {
            var command = arguments.Count > 0 ? DataCommand.Find(arguments[0].Span) : null;
            if (command is null || !command.Accepts(arguments.Count))
            {
                continue;
            }

            if (command.KeysAmong(arguments) is { Count: > 0 } keys)
            {
                return arguments[keys[0]];
            }
        }

        return null;
    }
}
