using System.Globalization;
using System.Text;

namespace Flotilla.Scripts.Libraries;

/// <summary>
/// Implements <c>cjson.decode</c>: parses JSON into Lua values. It keeps the unfinished arrays and objects on an explicit stack instead of
/// recursing, so that the script can pause between items. Tokens are identified by the names that cjson's errors show.
/// </summary>
internal sealed class JsonReader(JsonSettings settings, string json)
{
    private const string ObjectBegin = "T_OBJ_BEGIN", ObjectEnd = "T_OBJ_END", ArrayBegin = "T_ARR_BEGIN", ArrayEnd = "T_ARR_END";
    private const string Text = "T_STRING", Number = "T_NUMBER", Boolean = "T_BOOLEAN", Null = "T_NULL";
    private const string Colon = "T_COLON", Comma = "T_COMMA", End = "T_END";

    private readonly Stack<OpenTable> _openTables = new();
    private string _token = End; // The current token's kind. For invalid input, a description that the next Take puts into its error.
    private LuaValue _value;
    private int _tokenStart;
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
        while (_openTables.TryPeek(out var innermost))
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

    /// <summary>The UTF-16 code unit of a <c>\uXXXX</c> escape at the start of a text; null if there is none.</summary>
    private static char? ParseUnicodeEscape(ReadOnlySpan<char> escape) => escape is ['\\', 'u', _, _, _, _, ..]
        && ushort.TryParse(escape[2..6], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var unit) ? (char)unit : null;

    /// <summary>Returns the value of the current token, and advances. Throws if the token is not of the given kind.</summary>
    private LuaValue Take(string token, string expected)
    {
        if (_token != token)
        {
            throw ScriptError.Of($"Expected {expected} but found {_token} at character {_tokenStart + 1}");
        }

        var value = _value;
        Advance();
        return value;
    }

    // A table is returned empty, and filled while it is the innermost open one.
    private LuaValue TakeValue()
    {
        if (_token is not (ObjectBegin or ArrayBegin))
        {
            // Any token that is no value fails as if a string had been expected.
            var scalarKind = _token is Number or Boolean or Null ? _token : Text;
            return Take(scalarKind, "value");
        }

        var depth = _openTables.Count + 1;
        if (depth > settings.DecodeDepth)
        {
            throw ScriptError.Of($"Found too many nested data structures ({depth}) at character {_at}");
        }

        Sandbox.CheckDepth(depth, JsonSettings.MaxDepth);
        _openTables.Push(new OpenTable(new LuaTable(0, 0), IsArray: _token == ArrayBegin));
        Advance();
        return _openTables.Peek().Table;
    }

    private void ReadNextOf(OpenTable open)
    {
        if (_token == (open.IsArray ? ArrayEnd : ObjectEnd))
        {
            _openTables.Pop();
            Advance();
            return;
        }

        open.Count++;
        if (open.Count > 1)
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
        _tokenStart = json.Length - rest.Length;
        _at = _tokenStart;
        _token = rest switch
        {
            [] or ['\0', ..] => End,
            ['{', ..] => Consume(1, ObjectBegin),
            ['}', ..] => Consume(1, ObjectEnd),
            ['[', ..] => Consume(1, ArrayBegin),
            [']', ..] => Consume(1, ArrayEnd),
            [':', ..] => Consume(1, Colon),
            [',', ..] => Consume(1, Comma),
            ['"', ..] => ReadString(),
            _ when rest.StartsWith("true") => Consume(4, Boolean, true),
            _ when rest.StartsWith("false") => Consume(5, Boolean, false),
            _ when rest.StartsWith("null") => Consume(4, Null, JsonSettings.Null),
            _ => ReadNumber(rest),
        };
    }

    /// <summary>Moves past a token of the given length, stores its value, and returns its kind.</summary>
    private string Consume(int length, string token, LuaValue value = default)
    {
        _at += length;
        _value = value;
        return token;
    }

    /// <summary>Reads a number. Returns its token, or a description of the error.</summary>
    private string ReadNumber(ReadOnlySpan<char> rest)
    {
        // Strict JSON starts with a digit, and has no hexadecimal numbers and no leading zeros.
        var unsigned = rest[0] == '-' ? rest[1..] : rest;
        var isStrict = unsigned is [>= '0' and <= '9', ..] and not ['0', 'x' or 'X' or (>= '0' and <= '9'), ..];
        if (rest[0] != '.' && (isStrict || settings.DecodesInvalid))
        {
            var length = Numbers.Read(rest, out var number);
            if (length > 0)
            {
                return Consume(length, Number, number);
            }
        }

        return rest[0] is '-' or (>= '0' and <= '9') ? "invalid number" : "invalid token";
    }

    private string ReadString()
    {
        TextBuilder? text = null; // Needed only if the string has an escape.
        _at++; // The opening quote.
        while (true)
        {
            var rest = json.AsSpan(_at);
            var plain = rest.IndexOfAny('"', '\\', '\0') is >= 0 and var length ? rest[..length] : rest;
            _at += plain.Length;
            rest = rest[plain.Length..];
            if (rest.StartsWith('"'))
            {
                return Consume(1, Text, text?.Add(plain).Build() ?? Values.TextOf(plain));
            }

            if (!rest.StartsWith('\\'))
            {
                _tokenStart = _at;
                return "unexpected end of string";
            }

            text ??= new();
            text.Add(plain);
            if (!TryUnescape(rest, text))
            {
                _tokenStart = _at;
                return rest.StartsWith("\\u") ? "invalid unicode escape code" : "invalid escape code";
            }
        }
    }

    private bool TryUnescape(ReadOnlySpan<char> escape, TextBuilder text)
    {
        if (escape.Length > 1 && JsonWriter.Escapes.IndexOf(escape[1], StringComparison.Ordinal) is >= 0 and var escapeIndex)
        {
            text.Add(JsonWriter.Escaped[escapeIndex]);
            _at += 2;
            return true;
        }

        // A code point is one \uXXXX escape of 6 characters, or a surrogate pair of two.
        if (ParseUnicodeEscape(escape) is not { } unit)
        {
            return false;
        }

        var isCodePoint = Rune.TryCreate(unit, out var rune)
            || Rune.TryCreate(highSurrogate: unit, lowSurrogate: ParseUnicodeEscape(escape[6..]) ?? '\0', out rune);
        if (!isCodePoint)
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
