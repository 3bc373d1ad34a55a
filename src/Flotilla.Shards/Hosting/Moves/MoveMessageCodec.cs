using Flotilla.Primitives;
using Flotilla.Redis.Streams;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;

namespace Flotilla.Shards.Hosting.Moves;

/// <summary>
/// The wire format of the <see cref="MoveMessage"/>s with which two shards move slots. Decoding is safe on any bytes. The format is
/// append-only: when a message gained a field, it got a new kind, so Decide and Answer have several kinds each.
/// </summary>
/// <remarks>
/// <code>
/// message = kind:u8  id  from:varint (1 or more)   by kind
///    1 Offer   attempt  slots  lineages:varint  lineages × set
///    2 Data    attempt  number:varint  items:bytes
///    3 Ready   attempt
///    4 Decide  attempt  chunks:varint  digest:16 × u8  logTime:varint (ms)
///    5 GiveUp
///    6 Over    floor:varint
///    7 Answer  state:u8  attempt  chunks:varint  digests:varint (0 none, else count + 1)  digests × 16 × u8
///    8 Decide  as 4, and then  modeEpoch:varint  id:varint (not 0): the source's renewal, which needs format level 6
///    9 Answer  as 7, and asks for a pause, which needs format level 9
///   10 Answer  as 7, and then  logTime:varint (ms)  offset:zigzag varint (ms), which need format level 10
///   11 Answer  as 10, and asks for a pause
///   12 Decide  as 4, and then  reachedWall:varint (ms), which needs format level 10
///   13 Decide  as 8, and then the same
/// </code>
/// The rest is as in <see cref="ShardLogCodec"/>.
/// </remarks>
public static class MoveMessageCodec
{
    /// <summary>Encodes a message into a buffer of its own.</summary>
    public static byte[] Encode(MoveMessage message)
    {
        ArgumentNullException.ThrowIfNull(message);
        var writer = new EncodedWriter(message is MoveMessage.Data { Items.Length: var length } ? length + 64 : 128);
        WriteHead(writer, KindOf(message), message);
        switch (message)
        {
            case MoveMessage.Offer m:
                writer.Attempt(m.Attempt);
                writer.Slots(m.Slots);
                writer.Sets(m.Lineages);
                break;
            case MoveMessage.Data m:
                writer.Attempt(m.Attempt);
                writer.Varint(m.Number);
                writer.Bytes(m.Items.Span);
                break;
            case MoveMessage.Ready m:
                writer.Attempt(m.Attempt);
                break;
            case MoveMessage.Decide m:
                writer.Attempt(m.Attempt);
                writer.Varint(m.Chunks);
                writer.UInt128(m.Digest);
                writer.Varint((ulong)m.LogTimeMs);
                writer.Renewal(m.Renewal); // Writes nothing if there is none.
                if (m.ReachedWallMs != 0)
                {
                    writer.Varint((ulong)m.ReachedWallMs);
                }

                break;
            case MoveMessage.GiveUp:
                break;
            case MoveMessage.Over m:
                writer.Varint(m.Floor.Value);
                break;
            case MoveMessage.Answer m:
                writer.Byte((byte)m.State);
                writer.Attempt(m.Attempt);
                writer.Varint(m.Chunks);
                writer.Varint(m.Digests is null ? 0 : (uint)m.Digests.Count + 1); // 0 stands for null.
                foreach (var digest in m.Digests ?? [])
                {
                    writer.UInt128(digest);
                }

                if (m.Clock is { } clock)
                {
                    writer.Varint((ulong)clock.LogTimeMs);
                    writer.Varint(Encoded.ZigZag(clock.OffsetMs));
                }

                break;
            default:
                throw new InvalidOperationException($"{message.GetType().Name} is not encoded.");
        }

        return writer.ToArray();
    }

    /// <summary>Decodes a message. Its contents are slices of <paramref name="bytes"/>, which must never change.</summary>
    /// <exception cref="MalformedPayloadException">The bytes are not exactly one message.</exception>
    public static MoveMessage Decode(ReadOnlyMemory<byte> bytes)
    {
        var reader = new EncodedReader<MalformedPayloadException>(bytes);
        var kind = reader.Byte();
        var id = reader.Id();
        var from = new ShardId(reader.Int32(1, int.MaxValue));
        MoveMessage message;
        switch (kind)
        {
            case 1:
                message = new MoveMessage.Offer(id, from, reader.Attempt(), reader.Slots(), reader.Sets());
                break;
            case 2:
                message = new MoveMessage.Data(id, from, reader.Attempt(), (uint)reader.Varint(uint.MaxValue), reader.Bytes());
                break;
            case 3:
                message = new MoveMessage.Ready(id, from, reader.Attempt());
                break;
            case 4 or 8 or 12 or 13:
                message = ReadDecide(ref reader, id, from, hasRenewal: kind is 8 or 13, hasReachedWall: kind is 12 or 13);
                break;
            case 5:
                message = new MoveMessage.GiveUp(id, from);
                break;
            case 6:
                message = new MoveMessage.Over(id, from, reader.Index());
                break;
            case 7 or 9 or 10 or 11:
                message = ReadAnswer(ref reader, id, from, requestsPause: kind is 9 or 11, hasClock: kind is 10 or 11);
                break;
            default:
                throw new MalformedPayloadException($"there is no message about moves of kind {kind}", 0);
        }

        reader.Require(reader.Remaining == 0, "bytes follow the message");
        return message;
    }

    private static byte KindOf(MoveMessage.Decide decide) => decide switch
    {
        { ReachedWallMs: 0, Renewal.IsNone: true } => 4,
        { ReachedWallMs: 0 } => 8,
        { Renewal.IsNone: true } => 12,
        _ => 13,
    };

    private static byte KindOf(MoveMessage.Answer answer) => answer switch
    {
        { Clock: null, RequestsPause: false } => 7,
        { Clock: null } => 9,
        { RequestsPause: false } => 10,
        _ => 11,
    };

    private static byte KindOf(MoveMessage message) => message switch
    {
        MoveMessage.Offer => 1,
        MoveMessage.Data => 2,
        MoveMessage.Ready => 3,
        MoveMessage.Decide m => KindOf(m),
        MoveMessage.GiveUp => 5,
        MoveMessage.Over => 6,
        MoveMessage.Answer m => KindOf(m),
    };

    private static void WriteHead(EncodedWriter writer, byte kind, MoveMessage message)
    {
        writer.Byte(kind);
        writer.Id(message.Id);
        writer.Varint((uint)message.From.Value);
    }

    private static MoveMessage.Decide ReadDecide(
        ref EncodedReader<MalformedPayloadException> reader, MoveId id, ShardId from, bool hasRenewal, bool hasReachedWall)
    {
        var attempt = reader.Attempt();
        var chunks = (uint)reader.Varint(uint.MaxValue);
        var digest = reader.UInt128();
        var logTimeMs = (long)reader.Varint(long.MaxValue);
        var renewal = hasRenewal ? reader.Renewal() : default;
        var reachedWallMs = hasReachedWall ? (long)reader.Varint(long.MaxValue) : 0;
        return new MoveMessage.Decide(id, from, attempt, chunks, digest, logTimeMs) { Renewal = renewal, ReachedWallMs = reachedWallMs };
    }

    private static MoveMessage.Answer ReadAnswer(
        ref EncodedReader<MalformedPayloadException> reader, MoveId id, ShardId from, bool requestsPause, bool hasClock)
    {
        var state = reader.Byte();
        reader.Require(state <= (byte)TargetState.Busy, "there is no such state of a target");
        var attempt = reader.Attempt();
        var chunks = (uint)reader.Varint(uint.MaxValue);
        var digests = ReadDigests(ref reader);
        return new MoveMessage.Answer(id, from, (TargetState)state, attempt, chunks, digests)
        {
            RequestsPause = requestsPause,
            Clock = hasClock ? ReadClock(ref reader) : null,
        };
    }

    private static ShardClock ReadClock(ref EncodedReader<MalformedPayloadException> reader)
    {
        var logTimeMs = (long)reader.Varint(long.MaxValue);
        var offsetMs = Encoded.UnZigZag(reader.Varint(long.MaxValue));
        return new ShardClock(logTimeMs, offsetMs);
    }

    // The count on the wire is one more than the number of digests, since 0 stands for null.
    private static UInt128[]? ReadDigests(ref EncodedReader<MalformedPayloadException> reader)
    {
        var count = reader.Int32(0, Slot.Count + 1);
        if (count == 0)
        {
            return null;
        }

        var digests = new UInt128[count - 1];
        for (var i = 0; i < digests.Length; i++)
        {
            digests[i] = reader.UInt128();
        }

        return digests;
    }
}
