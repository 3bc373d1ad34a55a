using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Hosting;

namespace Flotilla.Server.Redis.PubSub;

/// <summary>
/// Encodes a <see cref="LoggedMessage"/> for the broadcast between nodes. All but its payload goes into a reserved channel name, because a
/// node that has fallen behind gets only the names, and must still learn whose message it has missed.
/// </summary>
/// <remarks>
/// <code>
/// name     = ChannelNames.LoggedMark  group:u64  isRepeated:u8  isDropped:u8  position  previous:position  channel:bytes
/// position = term:varint  index:varint  number:varint  writtenAtMs:i64  msSinceApplied:varint
/// </code>
/// </remarks>
internal static class LoggedMessageCodec
{
    /// <summary>Whether a channel name is that of an encoded message.</summary>
    public static bool IsEncoded(ReadOnlyMemory<byte> channel) => channel.Span.StartsWith(ChannelNames.LoggedMark.Span);

    public static ChannelMessage Encode(LoggedMessage message)
    {
        var name = new EncodedWriter();
        name.Append(ChannelNames.LoggedMark.Span);
        name.UInt64(message.Group.Value);
        name.Byte(Convert.ToByte(message.IsRepeated));
        name.Byte(Convert.ToByte(message.IsDropped));
        Write(name, message.Position);
        Write(name, message.Previous);
        name.Bytes(message.Channel.Span);
        return new ChannelMessage(name.Written, message.Payload);
    }

    /// <summary>Null if the name is malformed. A client of an earlier release can publish anything on a reserved channel.</summary>
    public static LoggedMessage? Decode(ChannelMessage encoded)
    {
        var reader = new EncodedReader<MalformedPayloadException>(encoded.Channel[ChannelNames.LoggedMark.Length..]);
        try
        {
            var group = new GroupId(reader.UInt64());
            var isRepeated = reader.Byte() == 1;
            var isDropped = reader.Byte() == 1;
            var position = Read(ref reader);
            var previous = Read(ref reader);
            var channel = reader.Bytes();
            return new LoggedMessage(group, position, previous, channel, encoded.Payload)
            {
                IsRepeated = isRepeated,
                IsDropped = isDropped,
            };
        }
        catch (MalformedPayloadException)
        {
            return null;
        }
    }

    private static void Write(EncodedWriter writer, MessagePosition position)
    {
        writer.Varint(position.Term.Value);
        writer.Varint(position.Index.Value);
        writer.Varint((ulong)position.Number);
        writer.Int64(position.WrittenAtMs);
        writer.Varint((ulong)Math.Clamp(NodeClock.Now.MsSince(position.AppliedAt), 0, int.MaxValue));
    }

    private static MessagePosition Read(ref EncodedReader<MalformedPayloadException> reader) => new(
        new Term(reader.Varint(ulong.MaxValue)),
        new LogIndex(reader.Varint(ulong.MaxValue)),
        Number: reader.Int32(0, int.MaxValue),
        WrittenAtMs: reader.Int64(),
        AppliedAt: NodeClock.Now.PlusMs(-reader.Int32(0, int.MaxValue)));
}
