using System.Buffers;

namespace Flotilla.Scripts.Libraries;

/// <summary>Implements <c>cjson.encode</c>: writes a Lua value as JSON, and charges the work to the script's limits.</summary>
internal sealed class JsonWriter(JsonSettings settings)
{
    /// <summary>
    /// The characters that have a two-character escape, and at the same indexes the characters that follow their backslashes.
    /// </summary>
    public const string Escaped = "\"\\/\b\f\n\r\t", Escapes = "\"\\/bfnrt";

    private static readonly SearchValues<char> Special =
        SearchValues.Create([.. Enumerable.Range(0, ' ').Select(static code => (char)code), '"', '\\', '/', '\x7f']);

    private readonly TextBuilder _json = new();

    public string Encode(LuaValue value) => Write(value, 0).Build();

    private static ScriptError Refusal(LuaValue value, string why) => ScriptError.Of($"Cannot serialise {value.TypeName()}: {why}");

    private TextBuilder Write(LuaValue value, int depth)
    {
        Budget.Current.Spend(Budget.ValueSteps);
        return value.Type switch
        {
            LuaValueType.Nil or LuaValueType.LightUserData => _json.Add("null"),
            LuaValueType.Boolean => _json.Add(value.ToString()),
            LuaValueType.Number => _json.Add(TextOf(value.Read<double>())),
            LuaValueType.String => WriteString(value.Read<string>()),
            LuaValueType.Table when depth < settings.EncodeDepth => WriteTable(value.Read<LuaTable>().Pairs(), depth + 1),
            LuaValueType.Table => throw ScriptError.Of($"Cannot serialise, excessive nesting ({depth + 1})"),
            _ => throw Refusal(value, "type not supported"),
        };
    }

    private string TextOf(double number)
    {
        // The setting for NaN and infinity is a Lua value: true, false, or the text "null".
        if (double.IsFinite(number) || settings.EncodesInvalid == true)
        {
            return double.IsNaN(number) ? "nan" : Numbers.Format(number, settings.Precision);
        }

        // The setting is now either the text "null" or false.
        return settings.EncodesInvalid.AsString() ?? throw Refusal(number, "must not be NaN or Inf");
    }

    private TextBuilder WriteString(ReadOnlySpan<char> text)
    {
        _json.Add('"');
        for (; text.IndexOfAny(Special) is >= 0 and var at; text = text[(at + 1)..])
        {
            var escape = Escaped.IndexOf(text[at], StringComparison.Ordinal);
            _json.Add(text[..at]).Add('\\').Add(escape >= 0 ? Escapes.AsSpan(escape, 1) : $"u{(int)text[at]:x4}");
        }

        return _json.Add(text).Add('"');
    }

    private TextBuilder WriteTable(LuaTable table, int depth)
    {
        Sandbox.CheckDepth(depth, JsonSettings.MaxDepth);
        if (ArrayLength(table) is > 0 and var length)
        {
            for (var i = 1; i <= length; i++)
            {
                _json.Add(i == 1 ? '[' : ',');
                Write(table[i], depth);
            }

            return _json.Add(']');
        }

        var start = _json.Add('{').Length;
        foreach (var (key, value) in table)
        {
            var isFirst = _json.Length == start;
            _json.Add(isFirst ? "" : ",");
            var name = key.IsNumber() ? TextOf(key.Read<double>()) : key.AsString();
            WriteString(name ?? throw Refusal(key, "table key must be a number or string")).Add(':');
            Write(value, depth);
        }

        return _json.Add('}');
    }

    /// <summary>The highest index of a table that is encoded as a JSON array, or 0 if the table must be encoded as an object.</summary>
    private double ArrayLength(LuaTable table)
    {
        var highest = 0.0;
        var count = 0L;
        foreach (var (key, _) in table)
        {
            if (!key.IsNumber())
            {
                return 0;
            }

            var index = key.Read<double>();
            if (!double.IsInteger(index) || index < 1)
            {
                return 0;
            }

            highest = Math.Max(highest, index);
            count++;
        }

        var (converts, ratio, safe) = settings.Sparse;
        var isDenseEnough = ratio == 0 || highest <= Math.Max(count * ratio, safe);
        if (isDenseEnough)
        {
            return highest;
        }

        return converts || highest > int.MaxValue ? 0 : throw Refusal(table, "excessively sparse array");
    }
}
