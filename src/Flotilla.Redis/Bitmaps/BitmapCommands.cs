using System.Numerics;
using System.Runtime.InteropServices;
using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.Bitmaps;

/// <summary>
/// <c>GETBIT</c>, <c>SETBIT</c>, <c>BITCOUNT</c>, <c>BITPOS</c> and <c>BITOP</c>, which treat a string as an array of bits. Arguments are
/// checked in the order of Redis. <c>call.Fail</c> and any <c>Try</c> method that returns false have written the error reply.
/// </summary>
internal static class BitmapCommands
{
    private const string InvalidOffset = "ERR bit offset is not an integer or out of range";

    public static void Get(DataRun call)
    {
        if (TryOffset(call, call[2], unit: 1, out var offset) && call.TryFindText(1, out var text))
        {
            call.Reply.Number((long)Bits.Read(BytesOf(text), offset));
        }
    }

    public static void Set(DataRun call)
    {
        if (TryOffset(call, call[2], unit: 1, out var offset)
            && (call[3].Span is [(byte)'0' or (byte)'1'] || call.Fail("ERR bit is not an integer or out of range"))
            && call.TryFindText(1, out var text)
            && TryCopy(call, text, offset + 1, out var changed))
        {
            var old = Bits.Read(changed, offset);
            Bits.Write(changed, offset, 1, call[3].Span[0] == '1' ? 1UL : 0);
            if (TrySave(call, text, changed))
            {
                call.Reply.Number((long)old);
            }
        }
    }

    /// <summary><c>BITCOUNT key [start end [BYTE|BIT]]</c>.</summary>
    public static void Count(DataRun call)
    {
        var first = 0L;
        var last = -1L;
        var inBits = false;
        if (ChecksRangeFirst(call) && !(TryIndexes() && TryUnit()))
        {
            return;
        }

        if (!call.TryFindText(1, out var text) || (text is not null && !TryIndexes()))
        {
            return;
        }

        var endsBeforeStart = first < 0 && last < first; // Checked here, because clipping could move both indexes to the first byte.
        if (text is null || endsBeforeStart)
        {
            call.Reply.Number(0);
        }
        else if (TryUnit())
        {
            var (from, to) = RangeOf(first, last, BytesOf(text).Length, inBits);
            call.Reply.Number(Bits.Count(BytesOf(text), from, to));
        }

        bool TryIndexes() => call.Count == 2
            || ((call.Count is 4 or 5 || call.Fail(DataErrors.Syntax))
                && call.TryInteger(call[2], out first)
                && call.TryInteger(call[3], out last));

        bool TryUnit() => call.Count < 5 || call.TryEither(4, ("BYTE", "BIT"), out inBits);
    }

    /// <summary><c>BITPOS key bit [start [end [BYTE|BIT]]]</c>.</summary>
    public static void Position(DataRun call)
    {
        var first = 0L;
        var last = -1L;
        var inBits = false;
        var hasStart = call.Count >= 4;
        var hasEnd = call.Count >= 5;
        var hasUnit = call.Count >= 6;
        if (!call.TryInteger(call[2], out var bit)
            || !(bit is 0 or 1 || call.Fail("ERR The bit argument must be 1 or 0."))
            || (ChecksRangeFirst(call) && !TryRange())
            || !call.TryFindText(1, out var text))
        {
            return;
        }

        if (text is null)
        {
            call.Reply.Number(bit == 1 ? -1 : 0); // A missing key counts as endless zeros.
            return;
        }

        if (TryRange())
        {
            // A range without an end includes the zeros behind the string.
            var (from, to) = RangeOf(first, last, BytesOf(text).Length, inBits);
            var findsZeroAfterString = bit == 0 && !hasEnd && from < to;
            var replyIfNotFound = findsZeroAfterString ? to : -1;
            call.Reply.Number(Bits.Find(BytesOf(text), from, to, isOne: bit == 1) ?? replyIfNotFound);
        }

        bool TryRange() => (call.Count <= 6 || call.Fail(DataErrors.Syntax))
            && (!hasStart || call.TryInteger(call[3], out first))
            && (!hasUnit || call.TryEither(5, ("BYTE", "BIT"), out inBits))
            && (!hasEnd || call.TryInteger(call[4], out last));
    }

    /// <summary><c>BITOP operation destination key …</c>.</summary>
    public static void Combine(DataRun call)
    {
        var operation = call.Option(1);
        var sources = new List<ReadOnlyMemory<byte>>();
        var isValid = (operation is "AND" or "OR" or "XOR" or "NOT" || call.Fail(DataErrors.Syntax))
            && (operation != "NOT" || call.Count == 4 || call.Fail("ERR BITOP NOT must be called with a single source key."));
        for (var at = 3; isValid && at < call.Count; at++)
        {
            isValid = call.TryFindText(at, out var text);
            sources.Add(text?.Value ?? default);
        }

        if (!isValid)
        {
            return;
        }

        var length = sources.Max(static source => source.Length);
        call.Spend((long)length * sources.Count / Members.BytesOfStep);
        if (length == 0)
        {
            call.Writable.Remove(call[2]);
            call.Reply.Number(0);
        }
        else if (call.TryPut(call[2], Combine(operation, sources, length), 0))
        {
            call.Reply.Number(length);
        }
    }

    /// <summary>Parses an offset whose unit is the given number of bits.</summary>
    public static bool TryOffset(DataRun call, ReadOnlyMemory<byte> text, int unit, out long offset)
    {
        var isValid = IntegerText.TryParse(text.Span, out var units) && units >= 0 && units <= uint.MaxValue / unit;
        offset = isValid ? units * unit : 0;
        return isValid || call.Fail(InvalidOffset);
    }

    public static ReadOnlySpan<byte> BytesOf(Record? text) => text is { } record ? record.Value.Span : [];

    /// <summary>Copies a string, padded to at least the given number of bits.</summary>
    public static bool TryCopy(DataRun call, Record? text, long bits, out byte[] copy)
    {
        var old = BytesOf(text);
        var length = Math.Max(old.Length, (bits + 7) / 8);
        if (!call.TryFit(length, old.Length))
        {
            copy = [];
            return false;
        }

        copy = new byte[length];
        old.CopyTo(copy);
        return true;
    }

    /// <summary>Writes the copy if it has changed.</summary>
    public static bool TrySave(DataRun call, Record? text, byte[] copy) =>
        BytesOf(text).SequenceEqual(copy) || call.TryPut(call[1], copy, text?.ExpiresAtMs ?? 0, BytesOf(text).Length);

    // Redis 7.4 checks a range before it looks up the key. Earlier logs check it only for a string that exists.
    private static bool ChecksRangeFirst(DataRun call) => call.Records.Level >= Primitives.FormatLevel.CheckedBitRanges;

    /// <summary>
    /// Converts a client's range of bytes or bits to a range of bits. Unlike in a list, an end that lies before the start of the string
    /// means the string's first byte or bit.
    /// </summary>
    private static IndexRange RangeOf(long first, long last, int bytes, bool inBits)
    {
        var (length, unit) = inBits ? (8L * bytes, 1) : (bytes, 8);
        var (from, to) = IndexRange.Of(first, Math.Max(last, -length), length);
        return new IndexRange(from * unit, to * unit);
    }

    /// <summary>Applies a bitwise operation to strings, which are padded with zeros. <c>NOT</c> is computed as XOR with all ones.</summary>
    private static byte[] Combine(string operation, List<ReadOnlyMemory<byte>> sources, int length)
    {
        var result = new Vector<byte>[(length / Vector<byte>.Count) + 1];
        var padded = new Vector<byte>[result.Length];
        var isAnd = operation == "AND";
        var isOr = operation == "OR";
        Array.Fill(result, operation is "AND" or "NOT" ? Vector<byte>.AllBitsSet : Vector<byte>.Zero);
        foreach (var source in sources)
        {
            Array.Clear(padded);
            source.Span.CopyTo(MemoryMarshal.AsBytes(padded.AsSpan()));
            for (var i = 0; i < result.Length; i++)
            {
                result[i] = (isAnd, isOr) switch
                {
                    (true, _) => result[i] & padded[i],
                    (_, true) => result[i] | padded[i],
                    _ => result[i] ^ padded[i],
                };
            }
        }

        return MemoryMarshal.AsBytes(result.AsSpan())[..length].ToArray();
    }
}
