using System.Buffers;

namespace Flotilla.Wire.Peers;

/// <summary>
/// Protects against a frame from another node that would take too much memory once it is parsed. An empty protobuf message has two
/// bytes on the wire and dozens as an object, so a frame of 16 MiB could take most of a gigabyte (hazard 55). So before a large frame
/// is parsed, this class walks its encoding and counts its <i>parts</i>: the items of repeated fields, and their enclosing messages.
/// </summary>
internal static class FrameBudget
{
    /// <summary>The highest number of messages, entries, records and names in one frame, all together.</summary>
    public const int MaxParts = 1 << 17;

    /// <summary>
    /// How many keys of reads count as one part. A correct peer splits its frames at 2 MiB and allows 5 bytes for the shortest key, so one
    /// frame can have more than three times <see cref="MaxParts"/> keys.
    /// </summary>
    private const int KeysPerPart = 4;

    /// <summary>Frames up to this size are not counted: they can't have too many parts.</summary>
    public const int FreeBytes = 64 << 10;

    // The wire types of protobuf, which are the lowest three bits of a field's tag.
    private const int WireTypeBits = 3;
    private const ulong WireTypeMask = 0b111;
    private const ulong Varint = 0;
    private const ulong Fixed64 = 1;
    private const ulong LengthDelimited = 2;
    private const ulong Fixed32 = 5;

    // The protobuf message that is being walked. None is a field that is not counted, and Leaf is counted but not entered.
    // A Key is a Leaf that counts less.
    private enum MessageType
    {
        None,
        Leaf,
        Key,
        Frame,
        Envelope,
        Votes,
        Append,
        Request,
        Scan,
        Reply,
        Page,
        Watch,
        Report,
        Replica,
    }

    /// <summary>Throws if the frame has more parts than any correct peer sends. Malformed frames are left to the parser.</summary>
    public static void Check(in ReadOnlySequence<byte> frame)
    {
        if (frame.Length > FreeBytes)
        {
            CheckAll(frame);
        }
    }

    /// <summary>Checks a frame of any size.</summary>
    public static void CheckAll(in ReadOnlySequence<byte> frame)
    {
        var reader = new SequenceReader<byte>(frame);
        var weight = 0; // A key weighs 1, and any other part KeysPerPart.
        Walk(ref reader, frame.Length, MessageType.Frame, ref weight);
    }

    // The type of message in a field. The numbers are the field numbers of peer.proto.
    private static MessageType TypeOfField(MessageType type, ulong field) => (type, field) switch
    {
        (MessageType.Frame, 3) => MessageType.Envelope,
        (MessageType.Frame, 4) => MessageType.Request,
        (MessageType.Frame, 5) => MessageType.Reply,
        (MessageType.Frame, 7 or 8 or 9 or 10 or 21) => MessageType.Leaf, // Gossip, handoffs, heartbeats, registers, publications.
        (MessageType.Frame, 18) => MessageType.Report,
        (MessageType.Report, 2 or 4 or 5 or 6) => MessageType.Leaf, // Past samples, incidents, problems, silent nodes.
        (MessageType.Report, 3) => MessageType.Replica,
        (MessageType.Replica, 15) => MessageType.Leaf, // Databases.
        (MessageType.Envelope, 4) => MessageType.Votes,
        (MessageType.Envelope, 5) => MessageType.Append,
        (MessageType.Votes, 3) => MessageType.Leaf, // Known peers.
        (MessageType.Append, 3 or 8) => MessageType.Leaf, // Log entries, the nodes of a route.
        (MessageType.Request, 8) => MessageType.Scan,
        (MessageType.Scan, 5) => MessageType.Key,
        (MessageType.Reply, 3) => MessageType.Page,
        (MessageType.Reply, 17) => MessageType.Watch,
        (MessageType.Watch, 4) => MessageType.Leaf, // Events.
        (MessageType.Page, 2) => MessageType.Leaf, // Records.
        _ => MessageType.None,
    };

    /// <summary>Counts the parts within one message. Returns false if it is malformed, so that the rest can't be counted.</summary>
    private static bool Walk(ref SequenceReader<byte> reader, long length, MessageType type, ref int weight)
    {
        var end = reader.Consumed + length;
        while (reader.Consumed < end)
        {
            if (!WalkField(ref reader, end, type, ref weight))
            {
                return false;
            }
        }

        return reader.Consumed == end;
    }

    /// <summary>Consumes one field of a message that ends at <paramref name="end"/>, and counts its parts. False if malformed.</summary>
    private static bool WalkField(ref SequenceReader<byte> reader, long end, MessageType type, ref int weight)
    {
        if (!TryReadVarint(ref reader, out var tag))
        {
            return false;
        }

        return (tag & WireTypeMask) switch
        {
            Varint => TryReadVarint(ref reader, out _),
            Fixed64 => TrySkip(ref reader, sizeof(ulong), end),
            Fixed32 => TrySkip(ref reader, sizeof(uint), end),
            LengthDelimited => WalkLengthDelimited(ref reader, end, TypeOfField(type, tag >> WireTypeBits), ref weight),
            _ => false,
        };
    }

    private static bool WalkLengthDelimited(ref SequenceReader<byte> reader, long end, MessageType fieldType, ref int weight)
    {
        if (!TryReadVarint(ref reader, out var length) || length > (ulong)(end - reader.Consumed))
        {
            return false;
        }

        if (fieldType != MessageType.None)
        {
            weight += fieldType == MessageType.Key ? 1 : KeysPerPart;
            if (weight > MaxParts * KeysPerPart)
            {
                throw new PeerFormatException($"a frame has more than {MaxParts} parts");
            }
        }

        return fieldType is MessageType.None or MessageType.Leaf or MessageType.Key
            ? TrySkip(ref reader, (long)length, end)
            : Walk(ref reader, (long)length, fieldType, ref weight);
    }

    private static bool TrySkip(ref SequenceReader<byte> reader, long bytes, long end)
    {
        if (bytes > end - reader.Consumed)
        {
            return false;
        }

        reader.Advance(bytes);
        return true;
    }

    private static bool TryReadVarint(ref SequenceReader<byte> reader, out ulong value)
    {
        value = 0;
        for (var shift = 0; shift < 64; shift += 7)
        {
            if (!reader.TryRead(out var b))
            {
                return false;
            }

            value |= (ulong)(b & 0x7f) << shift;
            if (b < 0x80)
            {
                return true;
            }
        }

        return false;
    }
}
