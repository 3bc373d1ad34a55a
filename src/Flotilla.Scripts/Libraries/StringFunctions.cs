using static Flotilla.Scripts.Libraries.Library;

namespace Flotilla.Scripts.Libraries;

/// <summary>
/// Lua 5.1's library <c>string</c>, implemented so that it charges its work to the script's <see cref="Budget"/>. A string has one
/// character for each byte. Lua's positions start at 1, and negative ones count from the end.
/// </summary>
internal static class StringFunctions
{
    private const int MaxMetatables = 100;

    public static Library All { get; } = new()
    {
        { "byte", Many(Bytes) },
        { "char", Characters },
        { "dump", Many(static _ => throw Budget.Current.Exceed("Lua has no string.dump here")) },
        { "find", Many(static call => Find(call, withPositions: true)) },
        { "format", StringFormat.Format },
        { "gfind", Matches },
        { "gmatch", Matches },
        { "gsub", ReplaceAsync },
        { "len", static call => call.Text(0).Length },
        { "lower", static call => Map(call.Text(0), static (text, at) => Shifted(text[at], 'A', 'a')) },
        { "match", Many(static call => Find(call, withPositions: false)) },
        { "rep", Repeat },
        { "reverse", static call => Map(call.Text(0), static (text, at) => text[^(at + 1)]) },
        { "sub", static call => Values.TextOf(Slice(call.Text(0), call.Integer(1), call.Integer(2, -1))) },
        { "upper", static call => Map(call.Text(0), static (text, at) => Shifted(text[at], 'a', 'A')) },
    };

    /// <summary>Changes the case of an ASCII letter. <c>from</c> and <c>to</c> are the first letters of the two alphabets.</summary>
    private static char Shifted(char letter, char from, char to) => letter - from is >= 0 and < 26 ? (char)(letter - from + to) : letter;

    private static int PositionOf(string text, int index) => index < 0 ? text.Length + index + 1 : index;

    private static ReadOnlySpan<char> Slice(string text, int first, int last)
    {
        first = Math.Max(1, PositionOf(text, first));
        last = Math.Min(text.Length, PositionOf(text, last));
        return first > last ? [] : text.AsSpan((first - 1)..last);
    }

    private static string Map(string text, Func<string, int, char> characterAt)
    {
        Budget.Current.ReserveText(text.Length);
        return string.Create(text.Length, text, (result, source) =>
        {
            for (var at = 0; at < result.Length; at++)
            {
                result[at] = characterAt(source, at);
            }
        });
    }

    private static LuaValue Repeat(Call call)
    {
        var text = call.Text(0);
        var count = Math.Max(0, call.Integer(1));
        Budget.Current.ReserveText((long)text.Length * count);
        return string.Create(text.Length * count, text, static (result, part) =>
        {
            // Copy the text once, and then keep doubling what was written.
            part.CopyTo(result);
            for (var copied = part.Length; copied < result.Length; copied *= 2)
            {
                result[..Math.Min(copied, result.Length - copied)].CopyTo(result[copied..]);
            }
        });
    }

    private static int Bytes(Call call)
    {
        var bytes = Slice(call.Text(0), call.Integer(1, 1), call.Integer(2, call.Integer(1, 1)));
        if (bytes.Length > Tables.MaxResults)
        {
            throw ScriptError.Of("stack overflow (string slice too long)");
        }

        Budget.Current.Spend(bytes.Length);
        var results = call.GetReturnBuffer(bytes.Length);
        for (var i = 0; i < bytes.Length; i++)
        {
            results[i] = (double)bytes[i];
        }

        return bytes.Length;
    }

    private static LuaValue Characters(Call call)
    {
        var text = new TextBuilder();
        for (var i = 0; i < call.ArgumentCount; i++)
        {
            var code = call.Integer(i);
            if (code is < 0 or > byte.MaxValue)
            {
                throw call.BadArgument(i, "invalid value");
            }

            text.Add((char)code);
        }

        return text.Build();
    }

    /// <summary><c>string.find(text, pattern, start, plain)</c> with positions, or <c>string.match</c> without.</summary>
    private static int Find(Call call, bool withPositions)
    {
        var (text, pattern) = (call.Text(0), call.Text(1));
        var from = Math.Clamp(PositionOf(text, call.Integer(2, 1)) - 1, 0, text.Length);
        if (withPositions && (call.At(3).ToBoolean() || Matcher.IsPlain(pattern)))
        {
            return IndexOf(text, pattern, from) is >= 0 and var at ? call.Return(at + 1, at + pattern.Length) : call.Return(LuaValue.Nil);
        }

        var matcher = new Matcher(text, pattern, mayAnchor: true);
        if (!matcher.TryFind(from))
        {
            return call.Return(LuaValue.Nil);
        }

        return call.Return(withPositions ? [matcher.Start + 1, matcher.End, .. matcher.Captures(orWhole: false)] : matcher.Captures());
    }

    /// <summary>
    /// Searches for plain text. The worst case compares the whole pattern at each position. So the text is searched in windows, and the
    /// script's limits are checked between them.
    /// </summary>
    private static int IndexOf(string text, string pattern, int from)
    {
        const int CharactersPerWindow = 1 << 20;
        var startsPerWindow = 1 + (CharactersPerWindow / (pattern.Length + 1));
        for (; from <= text.Length - pattern.Length; from += startsPerWindow)
        {
            var length = Math.Min(text.Length - from, startsPerWindow + pattern.Length - 1);
            if (text.IndexOf(pattern, from, length, StringComparison.Ordinal) is >= 0 and var at)
            {
                return at;
            }

            Budget.Current.SpendText(length);
        }

        return -1;
    }

    private static LuaValue Matches(Call call)
    {
        var matcher = new Matcher(call.Text(0), call.Text(1), mayAnchor: false);
        return new LuaFunction((next, _) => new(matcher.TryFindNext() ? next.Return(matcher.Captures()) : next.Return()));
    }

    /// <summary>
    /// <c>string.gsub</c>. The replacement is a template text, a table to look each match up in, or a function to call for it.
    /// </summary>
    private static async ValueTask<int> ReplaceAsync(Call call)
    {
        var text = call.Text(0);
        var replacement = call.At(2);
        var maxCount = call.Integer(3, otherwise: int.MaxValue);
        var matcher = new Matcher(text, call.Text(1), mayAnchor: true);
        var result = new TextBuilder();
        string? template = null;
        if (replacement.Type is not (LuaValueType.Function or LuaValueType.Table))
        {
            template = replacement.AsText() ?? throw call.BadArgument(2, "string/function/table expected");
        }

        var count = 0;
        var copied = 0; // The text before this index is already in the result.
        for (; count < maxCount && matcher.TryFindNext(); count++)
        {
            result.Add(text.AsSpan(copied..matcher.Start));
            copied = matcher.End;
            if (template is not null)
            {
                Expand(template, matcher, result);
            }
            else
            {
                var value = replacement.Type == LuaValueType.Function
                    ? await Sandbox.Current.CallAsync(replacement, matcher.Captures())
                    : await GetAsync(replacement, matcher.Capture(0));
                AddReplacement(value, matcher, result);
            }

            if (Budget.Current.MustPause)
            {
                await ScriptRun.Current.PauseAsync();
            }
        }

        return call.Return(result.Add(text.AsSpan(copied)).Build(), count);
    }

    /// <summary>Appends what a function or table has given for a match. Nil and false keep the matched text.</summary>
    private static void AddReplacement(LuaValue value, Matcher matcher, TextBuilder result)
    {
        if (value.ToBoolean())
        {
            result.Add(value.AsText() ?? throw ScriptError.Of($"invalid replacement value (a {value.TypeName()})"));
        }
        else
        {
            result.Add(matcher.Whole);
        }
    }

    /// <summary>Appends a replacement template, in which <c>%0</c> is the whole match, and <c>%1</c> to <c>%9</c> are captures.</summary>
    private static void Expand(string template, Matcher matcher, TextBuilder result)
    {
        for (var at = 0; at < template.Length; at++)
        {
            if (template[at] != '%')
            {
                result.Add(template[at]);
                continue;
            }

            // After a final '%', Lua 5.1 reads the zero that ends a C string.
            at++;
            var escaped = at < template.Length ? template[at] : '\0';
            if (char.IsAsciiDigit(escaped))
            {
                result.Add(escaped == '0' ? matcher.Whole : matcher.Capture(escaped - '1').AsText());
            }
            else
            {
                result.Add(escaped);
            }
        }
    }

    /// <summary>Evaluates <c>owner[key]</c>, following <c>__index</c> metamethods.</summary>
    private static ValueTask<LuaValue> GetAsync(LuaValue owner, LuaValue key)
    {
        for (var i = 0; i < MaxMetatables && owner.AsTable() is { } table; i++)
        {
            Budget.Current.SpendText(key.AsString()?.Length ?? 0);
            if (table.TryGetValue(key, out var value))
            {
                return new(value);
            }

            owner = owner.Metamethod("__index");
            if (owner.Type == LuaValueType.Function)
            {
                return Sandbox.Current.CallAsync(owner, table, key);
            }
        }

        return owner.IsNil() ? default : throw ScriptError.With("loop in gettable");
    }
}
