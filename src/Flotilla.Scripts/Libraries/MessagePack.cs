namespace Flotilla.Scripts.Libraries;

/// <summary>The library <c>cmsgpack</c>. The codes are those of msgpack.org; like Redis it knows no binary and extension types.</summary>
internal static class MessagePack
{
    /// <summary>Deeper tables are packed as nil, as in Redis.</summary>
    private const int PackedDepth = 16;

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

    private static async ValueTask<int> UnpackAsync(Call call, int limit, int offset)
    {
        var packed = call.Text(0);
        var reader = offset < 0 || limit < 0
            ? throw ScriptError.Of($"Invalid request to unpack with offset of {offset} and limit of {packed.Length}.")
            : offset > packed.Length ? throw ScriptError.Of($"Start offset {offset} greater than input length {packed.Length}.")
            : new MessagePackReader(packed, offset);
        var isAll = limit == 0 && offset == 0;
        var values = new List<LuaValue>();
        while (reader.At < packed.Length && (isAll || values.Count < limit))
        {
            values.Add(values.Count < Tables.MaxResults ? await reader.ReadAsync()
                : throw ScriptError.Of("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)"));
        }

        return isAll ? call.Return([.. values]) : call.Return([reader.At == packed.Length ? -1 : reader.At, .. values]);
    }
}
