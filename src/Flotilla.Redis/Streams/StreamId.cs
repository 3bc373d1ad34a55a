using System.Buffers.Binary;
using System.Globalization;
using System.Text.Unicode;

namespace Flotilla.Redis.Streams;

/// <summary>The id of an entry: a time in milliseconds in the upper half, and a sequence number in the lower one.</summary>
internal readonly record struct StreamId(UInt128 Value)
{
    public const int Size = 16;

    private const int LongestText = 127;

    public StreamId(ulong ms, ulong sequence)
        : this(new UInt128(ms, sequence))
    {
    }

    public static StreamId Zero => default;

    public static StreamId Max => new(UInt128.MaxValue);

    public ulong Ms => (ulong)(Value >> 64);

    public StreamId Next => new(Value + 1);

    public StreamId Previous => new(Value - 1);

    public static bool operator <(StreamId left, StreamId right) => left.Value < right.Value;

    public static bool operator >(StreamId left, StreamId right) => left.Value > right.Value;

    public static bool operator <=(StreamId left, StreamId right) => left.Value <= right.Value;

    public static bool operator >=(StreamId left, StreamId right) => left.Value >= right.Value;

    /// <summary>Reads <c>ms-sequence</c>, or <c>ms</c> with a default for the sequence. Null for other text.</summary>
    public static StreamId? Parse(ReadOnlySpan<byte> text, ulong sequence = 0)
    {
        const NumberStyles style = NumberStyles.AllowLeadingWhite | NumberStyles.AllowLeadingSign;
        if (text.Length > LongestText)
        {
            return null;
        }

        var dash = text.IndexOf((byte)'-');
        var hasSequence = dash >= 0;
        if (!ulong.TryParse(hasSequence ? text[..dash] : text, style, CultureInfo.InvariantCulture, out var ms))
        {
            return null;
        }

        if (hasSequence && !ulong.TryParse(text[(dash + 1)..], style, CultureInfo.InvariantCulture, out sequence))
        {
            return null;
        }

        return new StreamId(ms, sequence);
    }

    /// <summary>The id with which some bytes end.</summary>
    public static StreamId AtEndOf(ReadOnlyMemory<byte> bytes) => new(BinaryPrimitives.ReadUInt128BigEndian(bytes.Span[^Size..]));

    /// <summary>A prefix followed by this id. Such keys sort as their ids do.</summary>
    public byte[] After(ReadOnlySpan<byte> prefix)
    {
        var key = new byte[prefix.Length + Size];
        prefix.CopyTo(key);
        BinaryPrimitives.WriteUInt128BigEndian(key.AsSpan(prefix.Length), Value);
        return key;
    }

    public byte[] ToText()
    {
        Span<byte> text = stackalloc byte[LongestText];
        _ = Utf8.TryWrite(text, CultureInfo.InvariantCulture, $"{Ms}-{(ulong)Value}", out var length);
        return text[..length].ToArray();
    }
}
