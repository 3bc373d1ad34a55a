using System.Globalization;

namespace Flotilla.Scripts;

/// <summary>
/// Converts between RESP replies and Lua values, by the rules of Redis. The characters such as <c>:</c>, <c>$</c> and <c>*</c> are RESP's
/// type prefixes.
/// </summary>
internal static class Replies
{
    private const int MaxDepth = 100;
    private const int FormatLength = 3; // of a verbatim string

    public static string OneLine(string text) => text.Replace('\r', ' ').Replace('\n', ' ');

    /// <summary>
    /// Converts the first RESP3 reply in a span, and removes it from the span. With <c>isResp2</c>, the result is what the same reply in
    /// RESP2 would give.
    /// </summary>
    public static LuaValue Decode(ref ReadOnlySpan<byte> reply, bool isResp2)
    {
        Budget.Current.Spend(Budget.ValueSteps);
        var kind = (char)reply[0];
        var line = Take(ref reply, reply.IndexOf((byte)'\r'))[1..];
        var number = kind is ':' or '$' or '*' or '~' or '%' ? long.Parse(line, CultureInfo.InvariantCulture) : 0;
        return kind switch
        {
            ':' => number,
            '+' => Tables.With("ok", Values.TextOf(line)),
            '-' => Tables.With("err", Values.TextOf(line)),
            '#' when isResp2 => (LuaValue)(line[0] == 't' ? 1 : 0),
            '#' => line[0] == 't',
            ',' => isResp2 ? Values.TextOf(line) : Tables.With("double", Numbers.Parse(Values.TextOf(line)) ?? double.NaN),
            _ when kind == '_' || number < 0 => isResp2 ? false : LuaValue.Nil,
            '$' => Values.TextOf(Take(ref reply, (int)number)),
            '~' or '%' when !isResp2 => DecodePairs(ref reply, (int)number, isSet: kind == '~'),
            _ => DecodeList(ref reply, (int)number * (kind == '%' ? 2 : 1), isResp2),
        };
    }

    /// <summary>The reply for what a script returns.</summary>
    public static byte[] Encode(LuaValue value)
    {
        var reply = new TextBuilder();
        Write(reply, value, 0);
        return Values.BytesOf(reply.Build());
    }

    /// <summary>Returns the first bytes of a reply, and removes them together with the CRLF that follows.</summary>
    private static ReadOnlySpan<byte> Take(scoped ref ReadOnlySpan<byte> reply, int length)
    {
        var taken = reply[..length];
        reply = reply[(length + 2)..];
        return taken;
    }

    private static LuaTable DecodeList(ref ReadOnlySpan<byte> reply, int count, bool isResp2)
    {
        var list = Tables.NewList(count);
        for (var i = 1; i <= count; i++)
        {
            list[i] = Decode(ref reply, isResp2);
        }

        return list;
    }

    private static LuaTable DecodePairs(ref ReadOnlySpan<byte> reply, int count, bool isSet)
    {
        var pairs = new LuaTable(0, 0);
        for (var i = 0; i < count; i++)
        {
            pairs.Set(Decode(ref reply, isResp2: false), isSet ? true : Decode(ref reply, isResp2: false));
        }

        return Tables.With(isSet ? "set" : "map", pairs);
    }

    private static TextBuilder Line(this TextBuilder reply, char kind, string text) => reply.Add(kind).Add(text).Add("\r\n");

    private static TextBuilder Bulk(this TextBuilder reply, string text, char kind = '$') =>
        reply.Line(kind, text.Length.ToString()).Add(text).Add("\r\n");

    private static TextBuilder Write(TextBuilder reply, LuaValue value, int depth)
    {
        var run = ScriptRun.Current;
        var isTrue = value.ToBoolean();
        run.Budget.Spend(Budget.ValueSteps);
        return value.Type switch
        {
            LuaValueType.String => reply.Bulk(value.Read<string>()),
            LuaValueType.Number => reply.Line(':', Numbers.ToLong(value.Read<double>()).ToString()),

            // CallsResp2 is the script's choice (redis.setresp), and IsResp2 the client's. With RESP2 in the script, false is a null.
            LuaValueType.Boolean when !run.CallsResp2 && !run.IsResp2 => reply.Line('#', isTrue ? "t" : "f"),
            LuaValueType.Boolean when !run.CallsResp2 || isTrue => reply.Line(':', isTrue ? "1" : "0"),
            LuaValueType.Table => WriteTable(reply, value.Read<LuaTable>(), run.IsResp2, depth + 1),
            _ => reply.Line('_', ""),
        };
    }

    /// <summary>Writes a table. A field such as <c>err</c> or <c>map</c> selects the reply's type. The default is an array.</summary>
    private static TextBuilder WriteTable(TextBuilder reply, LuaTable table, bool isResp2, int depth)
    {
        Sandbox.CheckDepth(depth, MaxDepth);
        if (table["err"].AsString() is { } error)
        {
            return reply.Line('-', OneLine(error.TrimEnd('\r', '\n')));
        }

        if (table["ok"].AsString() is { } status)
        {
            return reply.Line('+', OneLine(status));
        }

        if (table["double"].IsNumber())
        {
            return Scalar(',', Numbers.Shortest(table["double"].Read<double>()));
        }

        if (table["big_number"].AsString() is { } digits)
        {
            return Scalar('(', OneLine(digits));
        }

        if (table["verbatim_string"].AsTable() is { } verbatim
            && (verbatim["format"].AsString(), verbatim["string"].AsString()) is ({ } format, { } text))
        {
            return isResp2 ? reply.Bulk(text) : reply.Bulk($"{format.PadRight(FormatLength)[..FormatLength]}:{text}", '=');
        }

        if (table["map"].AsTable() is { } map)
        {
            return Items('%', [.. map.Pairs().SelectMany(static pair => new[] { pair.Key, pair.Value })]);
        }

        if (table["set"].AsTable() is { } set)
        {
            return Items('~', [.. set.Pairs().Select(static pair => pair.Key)]);
        }

        // An array ends at its first nil.
        return Items('*', [.. Enumerable.Range(1, int.MaxValue).Select(index => table[index]).TakeWhile(static item => !item.IsNil())]);

        TextBuilder Scalar(char kind, string number) => isResp2 ? reply.Bulk(number) : reply.Line(kind, number);

        TextBuilder Items(char kind, List<LuaValue> items)
        {
            Budget.Current.Spend(items.Count);
            var count = kind == '%' && !isResp2 ? items.Count / 2 : items.Count; // A RESP3 map counts pairs.
            reply.Line(isResp2 ? '*' : kind, count.ToString());
            items.ForEach(item => Write(reply, item, depth));
            return reply;
        }
    }
}
