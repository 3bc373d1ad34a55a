using System.Buffers;
using System.Buffers.Text;
using System.Text;

namespace Flotilla.Shards.Redis;

/// <summary>Writes the reply to a command as RESP3.</summary>
/// <param name="maxBytes">The longest reply. The rest of a longer one is dropped.</param>
/// <param name="onlyCounts">Nobody waits for the reply, so only its length is kept.</param>
internal sealed class ReplyWriter(int maxBytes, bool onlyCounts = false)
{
    private readonly ArrayBufferWriter<byte> _to = new(64);

    /// <summary>Whether something was dropped.</summary>
    public bool IsTooLong { get; private set; }

    /// <summary>The bytes so far.</summary>
    public int Length { get; private set; }

    /// <summary>The reply so far; valid until the next change.</summary>
    public ReadOnlyMemory<byte> Written => _to.WrittenMemory;

    public void Ok() => Append("+OK\r\n"u8);

    public void Null() => Append("_\r\n"u8);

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

    public void Number(long number) => Head((byte)':', number);

    public void Number(bool isOne) => Number(isOne ? 1 : 0);

    public void Bytes(ReadOnlySpan<byte> bytes)
    {
        Head((byte)'$', bytes.Length);
        Append(bytes);
        Append("\r\n"u8);
    }

    /// <summary>The value of a record, or null for none.</summary>
    public void ValueOf(in Data.Record? record)
    {
        if (record is { } there)
        {
            Bytes(there.Value.Span);
        }
        else
        {
            Null();
        }
    }

    /// <summary>Begins an array; its elements follow.</summary>
    public void Array(int count) => Head((byte)'*', count);

    /// <summary>Begins a map; this many keys follow, each with its value.</summary>
    public void Map(int count) => Head((byte)'%', count);

    private void Head(byte type, long number)
    {
        Span<byte> line = stackalloc byte[24];
        line[0] = type;
        Utf8Formatter.TryFormat(number, line[1..], out var digits);
        "\r\n"u8.CopyTo(line[(1 + digits)..]);
        Append(line[..(digits + 3)]);
    }

    private void Append(ReadOnlySpan<byte> bytes)
    {
        IsTooLong |= bytes.Length > maxBytes - Length;
        Length += IsTooLong ? 0 : bytes.Length;
        if (!IsTooLong && !onlyCounts)
        {
            // Room for all of it and a line's end. Growing step by step would take four times a long value.
            bytes.CopyTo(_to.GetSpan(bytes.Length + 2));
            _to.Advance(bytes.Length);
        }
    }
}
