using Flotilla.Primitives;
using Flotilla.Raft;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// What a shard does with its share of a transaction (see <see cref="TransactionStep"/>). The values are on disk, so they are explicit and
/// append-only.
/// </summary>
public enum StepKind : byte
{
    /// <summary>Runs the share, locks its keys, and stores its changes unapplied as a <c>Part</c>, even if a condition fails.</summary>
    Prepare = 1,

    /// <summary>A Prepare for checks that are never committed. The part only blocks writers while its keys are read.</summary>
    Pin = 2,

    /// <summary>At the anchor: runs the share, and commits unless this share or another one has failed.</summary>
    Decide = 3,

    /// <summary>Only looks up the result that is stored under the write's ID. If there is none, the result is a conflict.</summary>
    Recall = 4,

    /// <summary>At the anchor: waits until the share's keys have no parts, and blocks new parts until the Decide. Not logged.</summary>
    Reserve = 5,
}

/// <summary>
/// A gateway's request to one shard in the two-phase commit of a transaction (docs/internals/transactions.md). It is the value of a
/// <see cref="CommandKind.Transact"/> command.
/// <para>A shard's <em>share</em> is the transaction's commands for the keys of that shard. The <em>anchor</em> is the shard that decides
/// whether the transaction commits. Each other shard first prepares its share, and the locked keys and unapplied writes that result are
/// called a <em>part</em>.</para>
/// </summary>
/// <remarks>
/// <code>
/// step = kind:u8  attempt  group:varint  shareKind:u8  share:bytes  flags:u8  digest:u128  parts  list of (0 | 1 result)
///        [list of overwritten:bytes]      only if it is not empty
/// flags: 1 = IsOneOfSeveral; 2 = PublishesAtAnchor
/// </code>
/// </remarks>
/// <param name="Kind">What to do.</param>
/// <param name="Attempt">The attempt that the step belongs to.</param>
/// <param name="Group">The group of the destination shard.</param>
/// <param name="Share">An atomic batch or a Redis transaction, for any keys of that shard.</param>
public sealed record TransactionStep(StepKind Kind, TransactionAttempt Attempt, GroupId Group, Command Share)
{
    private const int OneOfSeveralFlag = 1;
    private const int PublishesFlag = 2;

    /// <summary>
    /// Whether the attempt may already hold locks at higher-numbered shards. If so, this step must not wait for an older attempt, because
    /// that could deadlock.
    /// </summary>
    public bool IsOneOfSeveral { get; init; }

    /// <summary>
    /// Of a Prepare: whether the anchor's share has pub/sub messages. The response then waits until this shard's earlier messages are
    /// published. Replicas ignore this when they apply the step.
    /// </summary>
    public bool PublishesAtAnchor { get; init; }

    /// <summary>The <see cref="Command.Digest"/> of the client's whole request, if that has an idempotency key.</summary>
    public UInt128 Digest { get; init; }

    /// <summary>Of a Decide: the parts at the other shards.</summary>
    public IReadOnlyList<PartName> Parts { get; init; } = [];

    /// <summary>Of a Decide for an atomic batch with parts: the result of each command, and null for those of this share.</summary>
    public IReadOnlyList<CommandResult?> Results { get; init; } = [];

    /// <summary>
    /// For a <see cref="BlindWrite"/>: the values of the earlier MSETs that commit with it, oldest first. Each item has one value for each
    /// key of the share. Only watchers see these values.
    /// </summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> Overwritten { get; init; } = [];

    internal bool MakesPart => Kind is StepKind.Prepare or StepKind.Pin;

    /// <summary>Decodes the response of a shard that has prepared a part: the part's log index, and the result of the share.</summary>
    public static (LogIndex Index, CommandResult Result) PreparedIn(in CommandResult answer)
    {
        var reader = new EncodedReader<MalformedPayloadException>(answer.Value);
        return (new LogIndex(answer.Version.Counter), reader.Result());
    }

    /// <summary>The step as a request to a replica.</summary>
    public Command ToCommand()
    {
        const int EstimatedOverheadBytes = 160;
        var writer = new EncodedWriter(Share.Value.Length + EstimatedOverheadBytes);
        writer.Byte((byte)Kind);
        writer.Attempt(Attempt);
        writer.Varint(Group.Value);
        writer.Byte((byte)Share.Kind);
        writer.Bytes(Share.Value.Span);
        writer.Byte((byte)((IsOneOfSeveral ? OneOfSeveralFlag : 0) | (PublishesAtAnchor ? PublishesFlag : 0)));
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
        var kind = (StepKind)reader.Int32(1, (int)StepKind.Reserve);
        var attempt = reader.Attempt();
        var group = reader.Group();
        var share = command with { Kind = (CommandKind)reader.Byte(), Value = reader.Bytes() };
        var flags = reader.Int32(0, OneOfSeveralFlag | PublishesFlag);
        var step = new TransactionStep(kind, attempt, group, share)
        {
            IsOneOfSeveral = (flags & OneOfSeveralFlag) != 0,
            PublishesAtAnchor = (flags & PublishesFlag) != 0,
            Digest = reader.Id(),
            Parts = reader.Parts(),
            Results = reader.List(static (ref from) => from.Int32(0, 1) == 1 ? from.Result() : (CommandResult?)null),
            Overwritten = reader.Remaining > 0 ? reader.List(static (ref from) => from.Bytes()) : [],
        };
        var hasValidShare = step.Share.Kind is CommandKind.Atomic or CommandKind.RedisBatch;
        reader.Require(reader.Remaining == 0 && hasValidShare, "this is no step");
        return step;
    }

    /// <summary>Encodes the response to a Prepare, which <see cref="PreparedIn"/> decodes.</summary>
    internal static CommandResult Prepared(Version version, in CommandResult result)
    {
        var writer = new EncodedWriter(result.Value.Length + 48);
        writer.Result(in result);
        return new CommandResult(ResultCode.Ok, version, writer.Written);
    }
}
