using Flotilla.Primitives;
using Flotilla.Raft;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// The value of a <see cref="CommandKind.Settle"/>: a step that brings attempts to their end. Each may be repeated. It names no key, and
/// counts in every mode, so neither a move nor a register epoch holds it up.
/// </summary>
/// <remarks>
/// <code>
/// settlement = group:varint  then one of
///   Finish     1  list of (id:u128  committed:varint)
///   Abort      2  asker:varint  list of attempt
///   Forget     3  finished:varint  list of id:u128
/// </code>
/// </remarks>
/// <param name="Group">The shard that it is meant for. No other takes it.</param>
public abstract record Settlement(GroupId Group)
{
    /// <summary>The most attempts that senders put into one.</summary>
    public const int MaxAttempts = 2048;

    /// <summary>Ends parts. One is applied if it is the committed one of its attempt, and otherwise dropped. Index 0 is none.</summary>
    public sealed record Finish(GroupId Group, IReadOnlyList<(UInt128 Id, LogIndex Committed)> Attempts) : Settlement(Group);

    /// <summary>At the anchor: aborts the undecided attempts. The result's value is the asker's <see cref="Finish"/>.</summary>
    public sealed record Abort(GroupId Group, GroupId Requester, IReadOnlyList<TransactionAttempt> Attempts) : Settlement(Group);

    /// <summary>At the anchor: a shard has finished its parts of these attempts. A decision that names no more parts goes.</summary>
    public sealed record Forget(GroupId Group, GroupId Finished, IReadOnlyList<UInt128> Attempts) : Settlement(Group);

    /// <summary>Reads one.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are none.</exception>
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
