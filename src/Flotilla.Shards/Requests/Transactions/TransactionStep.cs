using Flotilla.Primitives;
using Flotilla.Raft;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>What a shard does with its share of a transaction. The values are on disk, so they are explicit and append-only.</summary>
public enum StepKind : byte
{
    /// <summary>Runs it, and keeps its changes as a <c>Part</c>, also if a condition fails.</summary>
    Prepare = 1,

    /// <summary>The same for checks that are never committed. The part only keeps writers off while their keys are read.</summary>
    Pin = 2,

    /// <summary>At the anchor: runs it, and commits unless it or another share has failed.</summary>
    Decide = 3,

    /// <summary>Only asks for the result that is stored under the write's name. Without one it is a conflict.</summary>
    Recall = 4,

    /// <summary>At the anchor: waits until its keys have no parts, and keeps new ones off until the Decide. It enters no log.</summary>
    Reserve = 5,
}

/// <summary>The value of a <see cref="CommandKind.Transact"/>.</summary>
/// <remarks>
/// <code>
/// step = kind:u8  attempt  group:varint  shareKind:u8  share:bytes  isOneOfSeveral:u8  digest:u128  parts  list of (0 | 1 result)
///        [list of overwritten:bytes]      since FormatLevel.MergedWrites, and only if it is not empty
/// </code>
/// </remarks>
/// <param name="Kind">What to do.</param>
/// <param name="Attempt">What it belongs to.</param>
/// <param name="Group">The shard that it is meant for.</param>
/// <param name="Share">An atomic batch or a Redis transaction, for any keys of that shard.</param>
public sealed record TransactionStep(StepKind Kind, TransactionAttempt Attempt, GroupId Group, Command Share)
{
    /// <summary>The attempt may hold parts at higher shards, so this step must not wait for an older one.</summary>
    public bool IsOneOfSeveral { get; init; }

    /// <summary>The <see cref="Command.Digest"/> of the client's whole request, if that has an idempotency key.</summary>
    public UInt128 Digest { get; init; }

    /// <summary>Of a Decide: the parts at the other shards.</summary>
    public IReadOnlyList<PartName> Parts { get; init; } = [];

    /// <summary>Of a Decide for an atomic batch with parts: the result of each command, and null for those of this share.</summary>
    public IReadOnlyList<CommandResult?> Results { get; init; } = [];

    /// <summary>
    /// Of a <see cref="BlindWrite"/>: the values of earlier ones that commit with it, oldest first, each with one value for each key of
    /// the share. Only watchers see them.
    /// </summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> Overwritten { get; init; } = [];

    internal bool MakesPart => Kind is StepKind.Prepare or StepKind.Pin;

    /// <summary>Reads the answer of a shard that has made a part: its entry, and the result of the share.</summary>
    public static (LogIndex Index, CommandResult Result) PreparedIn(in CommandResult answer)
    {
        var reader = new EncodedReader<MalformedPayloadException>(answer.Value);
        return (new LogIndex(answer.Version.Counter), reader.Result());
    }

    /// <summary>The step as a request to a replica.</summary>
    public Command ToCommand()
    {
        var writer = new EncodedWriter(Share.Value.Length + 160);
        writer.Byte((byte)Kind);
        writer.Attempt(Attempt);
        writer.Varint(Group.Value);
        writer.Byte((byte)Share.Kind);
        writer.Bytes(Share.Value.Span);
        writer.Byte(Convert.ToByte(IsOneOfSeveral));
        writer.UInt128(Digest);
        writer.Parts(Parts);
        writer.List(Results, static (to, result) =>
        {
            to.Byte(Convert.ToByte(result is not null));
            if (result is { } known)
            {
                to.Result(in known);
            }
        });
        if (Overwritten.Count > 0)
        {
            writer.List(Overwritten, static (to, value) => to.Bytes(value.Span));
        }

        return Share with { Kind = CommandKind.Transact, Value = writer.Written };
    }

    /// <summary>Reads a step, but not the commands of its share.</summary>
    /// <exception cref="MalformedPayloadException">The value is no step.</exception>
    public static TransactionStep Of(in Command command)
    {
        var reader = new EncodedReader<MalformedPayloadException>(command.Value);
        var (kind, attempt, group) = ((StepKind)reader.Int32(1, (int)StepKind.Reserve), reader.Attempt(), reader.Group());
        var step = new TransactionStep(kind, attempt, group, command with { Kind = (CommandKind)reader.Byte(), Value = reader.Bytes() })
        {
            IsOneOfSeveral = reader.Int32(0, 1) == 1,
            Digest = reader.Id(),
            Parts = reader.Parts(),
            Results = reader.List(static (ref from) => from.Int32(0, 1) == 1 ? from.Result() : (CommandResult?)null),
            Overwritten = reader.Remaining > 0 ? reader.List(static (ref from) => from.Bytes()) : [],
        };
        reader.Require(reader.Remaining == 0 && step.Share.Kind is CommandKind.Atomic or CommandKind.RedisBatch, "this is no step");
        return step;
    }

    /// <summary>What <see cref="PreparedIn"/> reads.</summary>
    internal static CommandResult Prepared(Version version, in CommandResult result)
    {
        var writer = new EncodedWriter(result.Value.Length + 48);
        writer.Result(in result);
        return new CommandResult(ResultCode.Ok, version, writer.Written);
    }
}
