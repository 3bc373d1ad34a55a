using static Flotilla.Scripts.Libraries.Library;

namespace Flotilla.Scripts.Libraries;

/// <summary>The library <c>cmsgpack</c>. The codes are those of msgpack.org; like Redis it knows no binary and extension types.</summary>
internal static class MessagePack
{
    /// <summary>Deeper tables are packed as nil, as in Redis.</summary>
    private const int PackedDepth = 16;

    private const int UnpackedDepth = 1000;

    public static Library All { get; } = new()
    {
        { "_NAME", "cmsgpack" }, { "_VERSION", "lua-cmsgpack 0.4.0" },
        { "pack", Pack },
        { "unpack", Many(static call => Unpack(call, 0, 0)) },
        { "unpack_one", Many(static call => Unpack(call, 1, call.Integer(1, 0))) },
        { "unpack_limit", Many(static call => Unpack(call, call.Integer(1), call.Integer(2, 0))) },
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

    private static TextBuilder Code(this TextBuilder packed, long code, long number = 0, int bytes = 0) =>
        packed.Add((char)(byte)code).AddBits((ulong)number, bytes);

    private static TextBuilder Head(this TextBuilder packed, int count, int shortCode, int shortCounts, int longCode) =>
        count < shortCounts ? packed.Code(shortCode + count)
        : count <= ushort.MaxValue ? packed.Code(longCode, count, 2) : packed.Code(longCode + 1, count, 4);

    private static TextBuilder Write(this TextBuilder packed, LuaValue value, int depth)
    {
        Budget.Current.Spend(Budget.ValueSteps);
        return value.Type switch
        {
            LuaValueType.Boolean => packed.Code(value.ToBoolean() ? 0xc3 : 0xc2),
            LuaValueType.Number => packed.WriteNumber(value.Read<double>()),
            LuaValueType.String when value.Read<string>() is var text =>
                (text.Length is >= 32 and < 256 ? packed.Code(0xd9, text.Length, 1) : packed.Head(text.Length, 0xa0, 32, 0xda)).Add(text),
            LuaValueType.Table when depth < PackedDepth => packed.WriteTable(value.Read<LuaTable>().Pairs(), depth + 1),
            _ => packed.Code(0xc0),
        };
    }

    private static TextBuilder WriteNumber(this TextBuilder packed, double number)
    {
        var whole = Numbers.ToLong(number);
        var size = whole switch
        {
            >= sbyte.MinValue and <= byte.MaxValue => 0,
            >= short.MinValue and <= ushort.MaxValue => 1,
            >= int.MinValue and <= uint.MaxValue => 2,
            _ => 3,
        };
        return whole == number
            ? (whole is >= -32 and < 128 ? packed.Code(whole) : packed.Code((whole < 0 ? 0xd0 : 0xcc) + size, whole, 1 << size))
            : (float)number == number ? packed.Code(0xca, BitConverter.SingleToInt32Bits((float)number), 4)
            : packed.Code(0xcb, BitConverter.DoubleToInt64Bits(number), 8);
    }

    private static TextBuilder WriteTable(this TextBuilder packed, LuaTable table, int depth)
    {
        var count = table.Count();
        var isList = Enumerable.Range(1, count).All(index => table.TryGetValue(index, out _));
        packed.Head(count, isList ? 0x90 : 0x80, 16, isList ? 0xdc : 0xde);
        foreach (var (index, (key, value)) in table.Index())
        {
            _ = isList ? packed.Write(table[index + 1], depth) : packed.Write(key, depth).Write(value, depth);
        }

        return packed;
    }

    private static int Unpack(Call call, int limit, int offset)
    {
        var (packed, isAll, values) = (call.Text(0), limit == 0 && offset == 0, new List<LuaValue>());
        var rest = offset < 0 || limit < 0
            ? throw ScriptError.Of($"Invalid request to unpack with offset of {offset} and limit of {packed.Length}.")
            : offset > packed.Length ? throw ScriptError.Of($"Start offset {offset} greater than input length {packed.Length}.")
            : packed.AsSpan(offset);
        while (!rest.IsEmpty && (isAll || values.Count < limit))
        {
            values.Add(values.Count < Tables.MaxResults ? Read(ref rest, 0)
                : throw ScriptError.Of("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)"));
        }

        return isAll ? call.Return([.. values]) : call.Return([rest.IsEmpty ? -1 : packed.Length - rest.Length, .. values]);
    }

    private static ReadOnlySpan<char> Take(scoped ref ReadOnlySpan<char> rest, long count)
    {
        var taken = count <= rest.Length ? rest[..(int)count] : throw ScriptError.Of("Missing bytes in input.");
        rest = rest[taken.Length..];
        return taken;
    }

    private static long Bits(ref ReadOnlySpan<char> rest, int bytes) => (long)TextBuilder.BitsOf(Take(ref rest, bytes));

    private static LuaValue Read(ref ReadOnlySpan<char> rest, int depth)
    {
        Budget.Current.Spend(Budget.ValueSteps);
        int code = Take(ref rest, 1)[0];
        return code switch
        {
            < 0x80 or >= 0xe0 => (sbyte)code,
            < 0xa0 => ReadTable(ref rest, code & 15, isList: code >= 0x90, depth),
            < 0xc0 => Values.TextOf(Take(ref rest, code & 31)),
            0xc0 => LuaValue.Nil,
            0xc2 or 0xc3 => code == 0xc3,
            0xca => BitConverter.Int32BitsToSingle((int)Bits(ref rest, 4)),
            0xcb => BitConverter.Int64BitsToDouble(Bits(ref rest, 8)),
            >= 0xcc and <= 0xcf => Bits(ref rest, 1 << (code - 0xcc)),
            >= 0xd0 and <= 0xd3 => TextBuilder.SignedOf(Take(ref rest, 1 << (code - 0xd0))),
            >= 0xd9 and <= 0xdb => Values.TextOf(Take(ref rest, Bits(ref rest, 1 << (code - 0xd9)))),
            >= 0xdc => ReadTable(ref rest, Bits(ref rest, 2 << (code & 1)), isList: code < 0xde, depth),
            _ => throw ScriptError.Of("Bad data format in input."),
        };
    }

    private static LuaTable ReadTable(ref ReadOnlySpan<char> rest, long count, bool isList, int depth)
    {
        Sandbox.CheckDepth(depth++, UnpackedDepth);
        var table = Tables.NewList(isList ? (int)Math.Min(count, rest.Length) : 0);
        for (var index = 1; index <= count; index++)
        {
            table.Set(isList ? index : Read(ref rest, depth), Read(ref rest, depth));
        }

        return table;
    }
}
