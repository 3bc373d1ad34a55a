using System.Buffers.Text;
using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Redis;

/// <summary>
/// Encodes the replies of a batch of Redis commands as RESP3, in one buffer. A command writes its reply after <see cref="Begin"/>.
/// <see cref="Keep"/> then adds it to the batch's result, with a varint length before it. A reply that is not kept is overwritten by the
/// next one.
/// </summary>
internal sealed class ReplyWriter
{
    /// <summary>The most bytes of a reply's frame: the length before the reply, and the count of found records after it.</summary>
    public const int FrameBytes = 8;

    /// <summary>The buffer doubles up to this size, which holds the longest replies and their frames.</summary>
    private const int MaxDoubledBytes = DataRun.MaxReplyBytes + (128 << 10);

    private const int InitialBytes = 32;

    private byte[] _bytes = new byte[InitialBytes];

    /// <summary>The end of the kept replies. The current reply starts one byte later, which leaves space for a one-byte length.</summary>
    private int _keptEnd;

    private int _maxBytes;

    /// <summary>
    /// Whether the client speaks RESP2. Nulls, maps, sets and doubles are still written as RESP3, and converted later. But some replies
    /// have a different structure in RESP2, so their commands check this.
    /// </summary>
    public bool IsResp2 { get; set; }

    /// <summary>Whether the rest of the last reply was dropped.</summary>
    public bool IsTooLong { get; private set; }

    /// <summary>The bytes of the last reply.</summary>
    public int Length { get; private set; }

    /// <summary>The bytes of the kept replies, without their frames.</summary>
    public int KeptBytes { get; private set; }

    /// <summary>The size of the buffer in bytes.</summary>
    public int Capacity => _bytes.Length;

    /// <summary>The last reply, until it is kept.</summary>
    public ReadOnlyMemory<byte> Last => _bytes.AsMemory(_keptEnd + 1, Length);

    /// <summary>The kept replies; valid until <see cref="Clear"/>.</summary>
    public ReadOnlyMemory<byte> Kept => _bytes.AsMemory(0, _keptEnd);

    /// <summary>Begins a reply. Forgets the last one, unless it was kept.</summary>
    public void Begin(int maxBytes)
    {
        _maxBytes = maxBytes;
        Length = 0;
        IsTooLong = false;
    }

    /// <summary>Keeps the last reply, or an empty one if it was too long.</summary>
    /// <param name="found">In a sub-batch: how many records the command has found.</param>
    public void Keep(int? found = null)
    {
        var length = IsTooLong ? 0 : Length;
        Reserve(length);
        var lengthBytes = Encoded.VarintSize((uint)length);
        if (lengthBytes > 1)
        {
            Last.CopyTo(_bytes.AsMemory(_keptEnd + lengthBytes)); // Only one byte was left free for the length.
        }

        _keptEnd = Encoded.WriteVarint(_bytes, _keptEnd, (uint)length) + length;
        if (found is { } count)
        {
            _keptEnd = Encoded.WriteVarint(_bytes, _keptEnd, (uint)count);
        }

        KeptBytes += length;
    }

    public void Clear()
    {
        _keptEnd = 0;
        KeptBytes = 0;
    }

    /// <summary>Starts over with a new buffer. The replies that were kept so far stay valid.</summary>
    public void Restart()
    {
        _bytes = new byte[InitialBytes];
        IsResp2 = false;
        Begin(maxBytes: 0);
        Clear();
    }

    /// <summary>A reply that is encoded already.</summary>
    public void Whole(ReadOnlySpan<byte> reply) => Append(reply);

    public void Ok() => Append("+OK\r\n"u8);

    public void Null() => Append("_\r\n"u8);

    public void NullArray() => Append(IsResp2 ? "*-1\r\n"u8 : "_\r\n"u8);

    /// <summary>A floating-point number, by its text.</summary>
    public void Double(ReadOnlySpan<byte> text)
    {
        Append(","u8);
        Append(text);
        Append("\r\n"u8);
    }

    /// <summary>Begins a set; its members follow.</summary>
    public void Set(long count) => AppendNumberLine((byte)'~', count);

    /// <summary>A short word without line breaks.</summary>
    public void Status(ReadOnlySpan<byte> word)
    {
        Append("+"u8);
        Append(word);
        Append("\r\n"u8);
    }

    /// <summary>An error, with its code as the first word.</summary>
    public void Error(string text) =>
        Append(Encoding.Latin1.GetBytes($"-{text.Replace('\r', ' ').Replace('\n', ' ')}\r\n"));

    public void Number(long number) => AppendNumberLine((byte)':', number);

    public void Number(bool isOne) => Number(isOne ? 1 : 0);

    public void Bytes(ReadOnlySpan<byte> bytes)
    {
        AppendNumberLine((byte)'$', bytes.Length);
        Append(bytes);
        Append("\r\n"u8);
    }

    /// <summary>The value of a record, or null for none.</summary>
    public void ValueOf(in Data.Record? record)
    {
        if (record is { } stored)
        {
            Bytes(stored.Value.Span);
        }
        else
        {
            Null();
        }
    }

    /// <summary>Begins an array; its elements follow.</summary>
    public void Array(long count) => AppendNumberLine((byte)'*', count);

    /// <summary>Begins a map; this many keys follow, each with its value.</summary>
    public void Map(long count) => AppendNumberLine((byte)'%', count);

    private void AppendNumberLine(byte type, long number)
    {
        if (number is >= 0 and <= 9)
        {
            Append([type, (byte)('0' + number), (byte)'\r', (byte)'\n']);
            return;
        }

        Span<byte> line = stackalloc byte[24];
        line[0] = type;
        Utf8Formatter.TryFormat(number, line[1..], out var digits);
        "\r\n"u8.CopyTo(line[(1 + digits)..]);
        Append(line[..(1 + digits + "\r\n"u8.Length)]);
    }

    private void Append(ReadOnlySpan<byte> bytes)
    {
        IsTooLong |= bytes.Length > _maxBytes - Length;
        if (!IsTooLong)
        {
            Reserve(Length + bytes.Length);
            bytes.CopyTo(_bytes.AsSpan(_keptEnd + 1 + Length));
            Length += bytes.Length;
        }
    }

    private void Reserve(int replyBytes)
    {
        var needed = _keptEnd + replyBytes + FrameBytes;
        if (needed > _bytes.Length)
        {
            // Include space for the line ending, so that it does not double the buffer after a long value.
            System.Array.Resize(ref _bytes, Math.Max(needed + 2, Math.Min(2 * _bytes.Length, MaxDoubledBytes)));
        }
    }
}
