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
    private enum Level
    {
        None,
        Leaf,
        Frame,
        Envelope,
        Votes,
        Append,
        Reply,
        Page,
        Watch,
        Report,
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
        var parts = 0;
        Walk(ref reader, frame.Length, Level.Frame, ref parts);
    }

    // What a field of a message contains. The numbers are the field numbers of peer.proto.
    private static Level Inside(Level level, ulong field) => (level, field) switch
    {
        (Level.Frame, 3) => Level.Envelope,
        (Level.Frame, 4) => Level.Leaf,
        (Level.Frame, 5) => Level.Reply,
        (Level.Frame, 7 or 8 or 9 or 10 or 21) => Level.Leaf,
        (Level.Frame, 18) => Level.Report,
        (Level.Report, 2 or 3 or 4) => Level.Leaf,
        (Level.Envelope, 4) => Level.Votes,
        (Level.Envelope, 5) => Level.Append,
        (Level.Votes, 3) => Level.Leaf,
        (Level.Append, 3) => Level.Leaf,
        (Level.Reply, 3) => Level.Page,
        (Level.Reply, 17) => Level.Watch,
        (Level.Watch, 4) => Level.Leaf,
        (Level.Page, 2) => Level.Leaf,
        _ => Level.None,
    };

    /// <summary>Counts the parts within one message. Returns false if it is malformed, so that the rest can't be counted.</summary>
    private static bool Walk(ref SequenceReader<byte> reader, long length, Level level, ref int parts)
    {
        var end = reader.Consumed + length;
        while (reader.Consumed < end)
        {
            if (!TryVarint(ref reader, out var tag))
            {
                return false;
            }

            long skip;
            switch (tag & WireTypeMask)
            {
                case Varint:
                    if (!TryVarint(ref reader, out _))
                    {
                        return false;
                    }

                    continue;
                case Fixed64:
                    skip = 8;
                    break;
                case Fixed32:
                    skip = 4;
                    break;
                case LengthDelimited when TryVarint(ref reader, out var claimed) && claimed <= (ulong)(end - reader.Consumed):
                    skip = (long)claimed;
                    var inside = Inside(level, tag >> WireTypeBits);
                    if (inside == Level.None)
                    {
                        break;
                    }

                    parts++;
                    if (parts > MaxParts)
                    {
                        throw new PeerFormatException($"a frame has more than {MaxParts} parts");
                    }

                    if (inside == Level.Leaf)
                    {
                        break;
                    }

                    // Walking the nested message consumes it, so there is nothing left to skip.
                    if (!Walk(ref reader, skip, inside, ref parts))
                    {
                        return false;
                    }

                    continue;
                default:
                    return false;
            }

            if (skip > end - reader.Consumed)
            {
                return false;
            }

            reader.Advance(skip);
        }

        return reader.Consumed == end;
    }

    private static bool TryVarint(ref SequenceReader<byte> reader, out ulong value)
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
