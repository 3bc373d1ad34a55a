using Flotilla.Primitives;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>What a <see cref="WaitMessage"/> says. The values travel between nodes, so they are explicit and append-only.</summary>
public enum WaitStep : byte
{
    /// <summary>Requests a position in the queue of waiters. The leader responds immediately.</summary>
    Enter = 0,

    /// <summary>As a response: there is no element for the waiter. As a request: wait for the waiter's turn, until the deadline.</summary>
    Stay = 1,

    /// <summary>An answer: the waiter may pop now.</summary>
    Turn = 2,

    /// <summary>The waiter leaves the queue. The response has this step too.</summary>
    Leave = 3,
}

/// <summary>
/// A message about a client that is blocked in a command such as <c>BLPOP</c>. The shard's leader keeps such <em>waiters</em> in a queue,
/// and tells each when it may pop. The message is the value of a <see cref="CommandKind.RedisWait"/> and of its result, encoded as
/// <c>step:u8 place:varint batch</c>.
/// </summary>
/// <param name="Step">The kind of message.</param>
/// <param name="Place">The waiter's position in the queue, which is served in order; 0 until a leader has assigned one.</param>
/// <param name="Batch">A sub-batch with the blocking command. A response has it only if the leader has replaced the <c>$</c> of an
/// <c>XREAD</c> with the stream's last ID.</param>
public readonly record struct WaitMessage(WaitStep Step, long Place = 0, ReadOnlyMemory<byte> Batch = default)
{
    /// <summary>The longest command that may wait.</summary>
    public const int MaxCommandBytes = 128 << 10;

    /// <summary>Decodes a message. Its batch is a slice of the bytes.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are not a valid message.</exception>
    public static WaitMessage Decode(ReadOnlyMemory<byte> value)
    {
        var from = new EncodedReader<MalformedPayloadException>(value);
        var step = (WaitStep)from.Int32(0, (int)WaitStep.Leave);
        var place = (long)from.Varint(long.MaxValue);
        return new(step, place, Batch: from.Take(from.Remaining));
    }

    /// <summary>The request for the leader of a key's shard.</summary>
    /// <param name="key">The key of the batch.</param>
    /// <param name="ticket">
    /// Identifies the waiter, and is never 0. Its upper half identifies the process. The waiter's pop command carries the same ticket as
    /// its <see cref="Command.Delta"/>.
    /// </param>
    public Command ToRequest(ReadOnlyMemory<byte> key, long ticket) => new(CommandKind.RedisWait, key, Encode(), default, 0, ticket);

    internal CommandResult ToResult() => new(ResultCode.Ok, default, Encode());

    private byte[] Encode()
    {
        Span<byte> place = stackalloc byte[Encoded.MaxVarintBytes];
        var placeBytes = Encoded.WriteVarint(place, 0, (ulong)Place);
        return [(byte)Step, .. place[..placeBytes], .. Batch.Span];
    }
}
