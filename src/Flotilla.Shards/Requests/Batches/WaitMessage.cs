using Flotilla.Primitives;

namespace Flotilla.Shards.Requests.Batches;

/// <summary>What a <see cref="WaitMessage"/> says. The values travel between nodes, so they are explicit and append-only.</summary>
public enum WaitStep : byte
{
    /// <summary>Asks for a place in line. It is answered at once.</summary>
    Enter = 0,

    /// <summary>As an answer: there is no element for the waiter. As a request: it waits for its turn, until the deadline.</summary>
    Stay = 1,

    /// <summary>An answer: the waiter may pop now.</summary>
    Turn = 2,

    /// <summary>The waiter gives up its place. The answer is the same.</summary>
    Leave = 3,
}

/// <summary>The value of a <see cref="CommandKind.RedisWait"/>, and of its result: <c>step:u8 place:varint batch</c>.</summary>
/// <param name="Step">What it says.</param>
/// <param name="Place">Waiters are served in the order of their places; 0 until a leader has given one.</param>
/// <param name="Batch">A piece with the blocking command. An answer has it only if the leader has put an id in place of a <c>$</c>.</param>
public readonly record struct WaitMessage(WaitStep Step, long Place = 0, ReadOnlyMemory<byte> Batch = default)
{
    /// <summary>The longest command that may wait.</summary>
    public const int MaxCommandBytes = 128 << 10;

    /// <summary>Reads a message. Its batch is a slice of the bytes.</summary>
    /// <exception cref="MalformedPayloadException">They are no message.</exception>
    public static WaitMessage Decode(ReadOnlyMemory<byte> value)
    {
        var from = new EncodedReader<MalformedPayloadException>(value);
        return new((WaitStep)from.Int32(0, (int)WaitStep.Leave), (long)from.Varint(long.MaxValue), from.Take(from.Remaining));
    }

    /// <summary>The request for the leader of a key's shard.</summary>
    /// <param name="key">The key of the batch.</param>
    /// <param name="ticket">
    /// Names the waiter, and is not 0. Its upper half names the process. The waiter's pop has it too, as its <see cref="Command.Delta"/>.
    /// </param>
    public Command ToRequest(ReadOnlyMemory<byte> key, long ticket) => new(CommandKind.RedisWait, key, Encode(), default, 0, ticket);

    internal CommandResult ToResult() => new(ResultCode.Ok, default, Encode());

    private byte[] Encode()
    {
        Span<byte> place = stackalloc byte[Encoded.MaxVarintBytes];
        return [(byte)Step, .. place[..Encoded.WriteVarint(place, 0, (ulong)Place)], .. Batch.Span];
    }
}
