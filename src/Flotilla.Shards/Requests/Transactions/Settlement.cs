using Flotilla.Primitives;
using Flotilla.Raft;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// The value of a <see cref="CommandKind.Settle"/>: a step that completes transaction attempts. It is idempotent, names no key, and
/// takes effect in every mode, so neither a move nor a register epoch blocks it.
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
public abstract record Settlement(GroupId Group)
{
    /// <summary>The maximum number of attempts that senders put into one settlement.</summary>
    public const int MaxAttempts = 2048;

    /// <summary>
    /// Ends parts. A part is applied if its index is the committed index of its attempt, and discarded otherwise. Index 0 means that no
    /// part was committed.
    /// </summary>
    public sealed record Finish(GroupId Group, IReadOnlyList<(UInt128 Id, LogIndex Committed)> Attempts) : Settlement(Group);

    /// <summary>At the anchor: aborts the undecided attempts. The result's value is the <see cref="Finish"/> for the requester.</summary>
    public sealed record Abort(GroupId Group, GroupId Requester, IReadOnlyList<TransactionAttempt> Attempts) : Settlement(Group);

    /// <summary>At the anchor: a shard has finished its parts of these attempts. A decision with no remaining parts is deleted.</summary>
    public sealed record Forget(GroupId Group, GroupId Finished, IReadOnlyList<UInt128> Attempts) : Settlement(Group);

    /// <summary>Decodes a settlement.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are not a valid settlement.</exception>
    public static Settlement Decode(ReadOnlyMemory<byte> bytes)
    {
        var reader = new EncodedReader<MalformedPayloadException>(bytes);
        var group = reader.Group();
        Settlement settlement = reader.Byte() switch
        {
            1 => new Finish(group, reader.List(static (ref from) => (from.Id(), from.Index()))),
            2 => new Abort(group, reader.Group(), reader.List(static (ref from) => from.Attempt())),
            3 => new Forget(group, reader.Group(), reader.List(static (ref from) => from.Id())),
            _ => throw new MalformedPayloadException("there is no such settlement", reader.At),
        };
        reader.Require(reader.Remaining == 0, "bytes follow a settlement");
        return settlement;
    }

    /// <summary>The step as a request to a replica.</summary>
    public Command ToCommand()
    {
        var writer = new EncodedWriter(48);
        writer.Varint(Group.Value);
        switch (this)
        {
            case Finish finish:
                writer.Byte(1);
                writer.List(finish.Attempts, static (to, one) =>
                {
                    to.UInt128(one.Id);
                    to.Varint(one.Committed.Value);
                });
                break;
            case Abort abort:
                writer.Byte(2);
                writer.Varint(abort.Requester.Value);
                writer.List(abort.Attempts, static (to, attempt) => to.Attempt(attempt));
                break;
            case Forget forget:
                writer.Byte(3);
                writer.Varint(forget.Finished.Value);
                writer.List(forget.Attempts, static (to, id) => to.UInt128(id));
                break;
        }

        return Command.Settle(writer.Written);
    }
}
