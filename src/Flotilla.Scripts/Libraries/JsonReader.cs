using System.Globalization;
using System.Text;

namespace Flotilla.Scripts.Libraries;

/// <summary><c>cjson.decode</c>. Tokens have the names that its errors show.</summary>
internal sealed class JsonReader(JsonSettings settings, string json)
{
    private const string ObjectBegin = "T_OBJ_BEGIN", ObjectEnd = "T_OBJ_END", ArrayBegin = "T_ARR_BEGIN", ArrayEnd = "T_ARR_END";
    private const string Text = "T_STRING", Number = "T_NUMBER", Boolean = "T_BOOLEAN", Null = "T_NULL";
    private const string Colon = "T_COLON", Comma = "T_COMMA", End = "T_END";

    private readonly Stack<OpenTable> _open = new();
    private string _token = End; // the current token, or a description of what is wrong with it
    private LuaValue _value;
    private int _start;
    private int _at;

    /// <summary>Reads the value. It pauses between two items when the script's turn is over.</summary>
    public async ValueTask<LuaValue> DecodeAsync()
    {
        if (json is ['\0', _, ..] or [_, '\0', ..])
        {
            throw ScriptError.Of("JSON parser does not support UTF-16 or UTF-32");
        }

        Advance();
        var value = TakeValue();
        while (_open.TryPeek(out var innermost))
        {
            ReadNextOf(innermost);
            if (Budget.Current.MustPause)
            {
                await ScriptRun.Current.PauseAsync();
            }
        }

        Take(End, "the end");
        return value;
    }

    private static char? UnitOf(ReadOnlySpan<char> escape) => escape is ['\\', 'u', _, _, _, _, ..]
        && ushort.TryParse(escape[2..6], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var unit) ? (char)unit : null;

    private LuaValue Take(string token, string expected)
    {
        var value = _token == token ? _value : throw ScriptError.Of($"Expected {expected} but found {_token} at character {_start + 1}");
        Advance();
        return value;
    }

    // A table is returned empty, and filled while it is the innermost open one.
    private LuaValue TakeValue()
    {
        if (_token is not (ObjectBegin or ArrayBegin))
        {
            return Take(_token is Number or Boolean or Null ? _token : Text, "value");
        }

        var depth = _open.Count + 1;
        if (depth > settings.DecodeDepth)
        {
            throw ScriptError.Of($"Found too many nested data structures ({depth}) at character {_at}");
        }

        Sandbox.CheckDepth(depth, JsonSettings.MaxDepth);
        _open.Push(new OpenTable(new LuaTable(0, 0), IsArray: _token == ArrayBegin));
        Advance();
        return _open.Peek().Table;
    }

    private void ReadNextOf(OpenTable open)
    {
        if (_token == (open.IsArray ? ArrayEnd : ObjectEnd))
        {
            _open.Pop();
            Advance();
            return;
        }

        if (++open.Count > 1)
        {
            Take(Comma, open.IsArray ? "comma or array end" : "comma or object end");
        }

        open.Table.Set(open.IsArray ? open.Count : TakeKey(), TakeValue());
    }

    private LuaValue TakeKey()
    {
        var key = Take(Text, "object key string");
        Take(Colon, "colon");
        return key;
    }

    private void Advance()
    {
        Budget.Current.Spend(Budget.ValueSteps / 4);
        var rest = json.AsSpan(_at).TrimStart(" \t\r\n");
        _at = _start = json.Length - rest.Length;
        _token = rest switch
        {
            [] or ['\0', ..] => End,
            ['{', ..] => Pass(1, ObjectBegin),
            ['}', ..] => Pass(1, ObjectEnd),
            ['[', ..] => Pass(1, ArrayBegin),
            [']', ..] => Pass(1, ArrayEnd),
            [':', ..] => Pass(1, Colon),
            [',', ..] => Pass(1, Comma),
            ['"', ..] => ReadString(),
            _ when rest.StartsWith("true") => Pass(4, Boolean, true),
            _ when rest.StartsWith("false") => Pass(5, Boolean, false),
            _ when rest.StartsWith("null") => Pass(4, Null, JsonSettings.Null),
            _ => ReadNumber(rest),
        };
    }

    private string Pass(int length, string token, LuaValue value = default)
    {
        (_at, _value) = (_at + length, value);
        return token;
    }

    private string ReadNumber(ReadOnlySpan<char> rest)
    {
        var isStrict = rest[(rest[0] == '-' ? 1 : 0)..] is [>= '0' and <= '9', ..] and not ['0', 'x' or 'X' or (>= '0' and <= '9'), ..];
        return rest[0] != '.' && (isStrict || settings.DecodesInvalid) && Numbers.Read(rest, out var number) is > 0 and var length
            ? Pass(length, Number, number)
            : rest[0] is '-' or (>= '0' and <= '9') ? "invalid number" : "invalid token";
    }

    private string ReadString()
    {
        TextBuilder? text = null;
        for (_at++; ;)
        {
            var rest = json.AsSpan(_at);
            var plain = rest.IndexOfAny('"', '\\', '\0') is >= 0 and var length ? rest[..length] : rest;
            _at += plain.Length;
            rest = rest[plain.Length..];
            if (rest.StartsWith('"'))
            {
                return Pass(1, Text, text?.Add(plain).Build() ?? Values.TextOf(plain));
            }

            if (!rest.StartsWith('\\') || !TryUnescape(rest, (text ??= new()).Add(plain)))
            {
                _start = _at;
                return rest.StartsWith("\\u") ? "invalid unicode escape code"
                    : rest.StartsWith('\\') ? "invalid escape code" : "unexpected end of string";
            }
        }
    }

    private bool TryUnescape(ReadOnlySpan<char> escape, TextBuilder text)
    {
        if (escape.Length > 1 && JsonWriter.Escapes.IndexOf(escape[1], StringComparison.Ordinal) is >= 0 and var known)
        {
            text.Add(JsonWriter.Escaped[known]);
            _at += 2;
            return true;
        }

        if (UnitOf(escape) is not { } unit
            || !(Rune.TryCreate(unit, out var rune) || Rune.TryCreate(unit, UnitOf(escape[6..]) ?? '\0', out rune)))
        {
            return false;
        }

        Span<byte> bytes = stackalloc byte[4];
        text.Add(Values.TextOf(bytes[..rune.EncodeToUtf8(bytes)]));
        _at += 6 * rune.Utf16SequenceLength;
        return true;
    }

    private sealed record OpenTable(LuaTable Table, bool IsArray)
    {
        public int Count { get; set; }
    }
}
