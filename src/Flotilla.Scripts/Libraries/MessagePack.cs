namespace Flotilla.Scripts.Libraries;

/// <summary>The library <c>cmsgpack</c>. The codes are those of msgpack.org; like Redis it knows no binary and extension types.</summary>
internal static class MessagePack
{
    /// <summary>Deeper tables are packed as nil, as in Redis.</summary>
    private const int PackedDepth = 16;

    // The format codes, as the specification names them. The codes for 16, 32 and 64 bits follow Unsigned8 and Signed8.
    private const int FixMap = 0x80, FixArray = 0x90, FixStr = 0xa0, Nil = 0xc0, False = 0xc2, True = 0xc3;
    private const int Float32 = 0xca, Float64 = 0xcb, Unsigned8 = 0xcc, Signed8 = 0xd0;
    private const int Str8 = 0xd9, Str16 = 0xda, Array16 = 0xdc, Map16 = 0xde;

    public static Library All { get; } = new()
    {
        { "_NAME", "cmsgpack" }, { "_VERSION", "lua-cmsgpack 0.4.0" },
        { "pack", Pack },
        { "unpack", static call => UnpackAsync(call, 0, 0) },
        { "unpack_one", static call => UnpackAsync(call, 1, call.Integer(1, 0)) },
        { "unpack_limit", static call => UnpackAsync(call, call.Integer(1), call.Integer(2, 0)) },
    };

    private static LuaValue Pack(Call call)
    {
        var packed = call.ArgumentCount > 0 ? new TextBuilder() : throw call.BadArgument(-1, "MessagePack pack needs input.");
        foreach (var value in call.Arguments)
        {
            packed.Write(value, 0);
        }

        return packed.Build();
    }

    /// <summary>Writes a format code, followed by the lowest <c>bytes</c> bytes of a number, big-endian.</summary>
    private static TextBuilder WriteCode(this TextBuilder packed, long code, long number = 0, int bytes = 0) =>
        packed.Add((char)(byte)code).AddBits((ulong)number, bytes);

    /// <summary>
    /// Writes the header of a string, array or map. A count below <paramref name="shortCounts"/> is added to the short code. A higher
    /// one follows the long code as 16 bits, or the code after that as 32 bits.
    /// </summary>
    private static TextBuilder WriteLength(this TextBuilder packed, int count, int shortCode, int shortCounts, int longCode)
    {
        if (count < shortCounts)
        {
            return packed.WriteCode(shortCode + count);
        }

        return count <= ushort.MaxValue ? packed.WriteCode(longCode, count, 2) : packed.WriteCode(longCode + 1, count, 4);
    }

    private static TextBuilder WriteString(this TextBuilder packed, string text)
    {
        if (text.Length is >= 32 and < 256)
        {
            packed.WriteCode(Str8, text.Length, bytes: 1); // Only strings have a format with a length of one byte.
        }
        else
        {
            packed.WriteLength(text.Length, FixStr, shortCounts: 32, Str16);
        }

        return packed.Add(text);
    }

    private static TextBuilder Write(this TextBuilder packed, LuaValue value, int depth)
    {
        Budget.Current.Spend(Budget.ValueSteps);
        return value.Type switch
        {
            LuaValueType.Boolean => packed.WriteCode(value.ToBoolean() ? True : False),
            LuaValueType.Number => packed.WriteNumber(value.Read<double>()),
            LuaValueType.String => packed.WriteString(value.Read<string>()),
            LuaValueType.Table when depth < PackedDepth => packed.WriteTable(value.Read<LuaTable>().Pairs(), depth + 1),
            _ => packed.WriteCode(Nil),
        };
    }

    /// <summary>Writes a number in the shortest format that represents it exactly.</summary>
    private static TextBuilder WriteNumber(this TextBuilder packed, double number)
    {
        var whole = Numbers.ToLong(number);
        if (whole != number)
        {
            return (float)number == number
                ? packed.WriteCode(Float32, BitConverter.SingleToInt32Bits((float)number), 4)
                : packed.WriteCode(Float64, BitConverter.DoubleToInt64Bits(number), 8);
        }

        if (whole is >= -32 and < 128)
        {
            return packed.WriteCode(whole); // A "fixint" is its own code.
        }

        var log2OfBytes = whole switch
        {
            >= sbyte.MinValue and <= byte.MaxValue => 0,
            >= short.MinValue and <= ushort.MaxValue => 1,
            >= int.MinValue and <= uint.MaxValue => 2,
            _ => 3,
        };
        return packed.WriteCode((whole < 0 ? Signed8 : Unsigned8) + log2OfBytes, whole, 1 << log2OfBytes);
    }

    private static TextBuilder WriteTable(this TextBuilder packed, LuaTable table, int depth)
    {
        var count = table.Count();
        var isList = Enumerable.Range(1, count).All(index => table.TryGetValue(index, out _));
        packed.WriteLength(count, isList ? FixArray : FixMap, shortCounts: 16, isList ? Array16 : Map16);
        foreach (var (index, (key, value)) in table.Index())
        {
            if (isList)
            {
                packed.Write(table[index + 1], depth); // By index, because the enumeration may have another order.
            }
            else
            {
                packed.Write(key, depth).Write(value, depth);
            }
        }

        return packed;
    }

    /// <summary>
    /// Unpacks up to <c>limit</c> values from an offset on. The first result is then the next offset, or -1 at the end. If both numbers are
    /// 0, it unpacks all values, and returns no offset.
    /// </summary>
    private static async ValueTask<int> UnpackAsync(Call call, int limit, int offset)
    {
        var packed = call.Text(0);
        if (offset < 0 || limit < 0)
        {
            throw ScriptError.Of($"Invalid request to unpack with offset of {offset} and limit of {packed.Length}.");
        }

        if (offset > packed.Length)
        {
            throw ScriptError.Of($"Start offset {offset} greater than input length {packed.Length}.");
        }

        var reader = new MessagePackReader(packed, offset);
        var isAll = limit == 0 && offset == 0;
        var values = new List<LuaValue>();
        while (reader.At < packed.Length && (isAll || values.Count < limit))
        {
            if (values.Count >= Tables.MaxResults)
            {
                throw ScriptError.Of("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)");
            }

            values.Add(await reader.ReadAsync());
        }

        var nextOffset = reader.At == packed.Length ? -1 : reader.At;
        return isAll ? call.Return([.. values]) : call.Return([nextOffset, .. values]);
    }
}
