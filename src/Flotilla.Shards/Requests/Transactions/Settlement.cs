using Flotilla.Primitives;
using Flotilla.Raft;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// A clean-up message of the two-phase commit between shards (docs/internals/transactions.md). It is the value of a
/// <see cref="CommandKind.Settle"/> command.
/// <para>An <em>attempt</em> is one run of the protocol for a transaction. In the first phase, shards lock their keys and store their
/// writes without applying them. The prepared writes of one shard are called a <em>part</em>. One shard, the <em>anchor</em>, stores the
/// <em>decision</em> to commit or abort. Settlements do the rest: they obtain a missing decision (<see cref="Abort"/>), apply or discard
/// the parts (<see cref="Finish"/>), and delete the decision (<see cref="Forget"/>).</para>
/// <para>A settlement is idempotent, so it may be resent. It names no key, so a slot move does not block it. It also takes effect in the
/// leaderless modes, in which other commands in the log do not.</para>
/// </summary>
/// <remarks>
/// <code>
/// settlement = group:varint  then one of
///   Finish     1  list of (id:u128  committed:varint)
///   Abort      2  requester:varint  list of attempt
///   Forget     3  finished:varint  list of id:u128
/// </code>
/// </remarks>
/// <param name="Group">The group of the destination shard. No other shard accepts the settlement.</param>
public closed record Settlement(GroupId Group)
{
    /// <summary>The maximum number of attempts that senders put into one settlement.</summary>
    public const int MaxAttempts = 2048;

    private const byte FinishTag = 1;
    private const byte AbortTag = 2;
    private const byte ForgetTag = 3;

    /// <summary>
    /// Tells a shard the outcome of attempts, so that it applies or discards its prepared writes and unlocks their keys. <c>Committed</c>
    /// is the log index of the Prepare entry that the anchor has committed, or 0 if it has committed none on this shard. A part with
    /// another index, for example from a delayed duplicate of the Prepare, is discarded.
    /// </summary>
    public sealed record Finish(GroupId Group, IReadOnlyList<(UInt128 Id, LogIndex Committed)> Attempts) : Settlement(Group);

    /// <summary>
    /// Asks the anchor for the outcome of attempts. The anchor aborts each attempt that it has not decided yet. The value of the result is
    /// the <see cref="Finish"/> that the shard <c>Requester</c> must apply.
    /// </summary>
    public sealed record Abort(GroupId Group, GroupId Requester, IReadOnlyList<TransactionAttempt> Attempts) : Settlement(Group);

    /// <summary>
    /// Tells the anchor that the shard <c>Finished</c> has applied the <see cref="Finish"/> of these attempts. The anchor deletes a
    /// decision once no shard needs it any more.
    /// </summary>
    public sealed record Forget(GroupId Group, GroupId Finished, IReadOnlyList<UInt128> Attempts) : Settlement(Group);

    /// <summary>Decodes a settlement.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are not a valid settlement.</exception>
    public static Settlement Decode(ReadOnlyMemory<byte> bytes)
    {
        var reader = new EncodedReader<MalformedPayloadException>(bytes);
        var group = reader.Group();
        Settlement settlement = reader.Byte() switch
        {
            FinishTag => new Finish(group, reader.List(static (ref from) => (from.Id(), from.Index()))),
            AbortTag => new Abort(group, reader.Group(), reader.List(static (ref from) => from.Attempt())),
            ForgetTag => new Forget(group, reader.Group(), reader.List(static (ref from) => from.Id())),
            _ => throw new MalformedPayloadException("there is no such settlement", reader.At),
        };
        reader.Require(reader.Remaining == 0, "bytes follow a settlement");
        return settlement;
    }

    /// <summary>Encodes the settlement as a command for the destination shard.</summary>
    public Command ToCommand()
    {
        var writer = new EncodedWriter(48);
        writer.Varint(Group.Value);
        switch (this)
        {
            case Finish finish:
                writer.Byte(FinishTag);
                writer.List(finish.Attempts, static (to, one) =>
                {
                    to.UInt128(one.Id);
                    to.Varint(one.Committed.Value);
                });
                break;
            case Abort abort:
                writer.Byte(AbortTag);
                writer.Varint(abort.Requester.Value);
                writer.List(abort.Attempts, static (to, attempt) => to.Attempt(attempt));
                break;
            case Forget forget:
                writer.Byte(ForgetTag);
                writer.Varint(forget.Finished.Value);
                writer.List(forget.Attempts, static (to, id) => to.UInt128(id));
                break;
        }

        return Command.Settle(writer.Written);
    }
}
