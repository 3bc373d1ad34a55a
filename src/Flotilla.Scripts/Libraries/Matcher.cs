using System.Buffers;

namespace Flotilla.Scripts.Libraries;

/// <summary>Finds a pattern of Lua 5.1 in a text by backtracking, and counts every step.</summary>
internal sealed class Matcher(string text, string pattern, bool mayAnchor)
{
    private const int None = -1;
    private const int Unclosed = -1;
    private const int Position = -2;
    private const int MaxCaptures = 32;
    private const int MaxDepth = 500;

    private static readonly SearchValues<char> Special = SearchValues.Create("^$*+?.([%-");

    private readonly List<(int Start, int Length)> _captures = [];
    private readonly Budget _budget = Budget.Current;
    private readonly bool _isAnchored = mayAnchor && pattern.StartsWith('^');

    public int Start { get; private set; } = None;

    public int End { get; private set; }

    public ReadOnlySpan<char> Whole => text.AsSpan(Start..End);

    public static bool IsPlain(string pattern) => !pattern.AsSpan().ContainsAny(Special);

    public bool TryFindNext() => (Start == None || !_isAnchored) && TryFind(Math.Max(End, Start + 1));

    public bool TryFind(int from)
    {
        for (Start = from; Start <= (_isAnchored ? from : text.Length); Start++)
        {
            _captures.Clear();
            if ((End = Match(Start, _isAnchored ? 1 : 0, 0)) != None)
            {
                return true;
            }
        }

        return false;
    }

    public LuaValue[] Captures(bool orWhole = true) => [.. Enumerable.Range(0, Math.Max(_captures.Count, orWhole ? 1 : 0)).Select(Capture)];

    public LuaValue Capture(int index) =>
        index >= _captures.Count ? (index == 0 ? Values.TextOf(Whole) : throw ScriptError.Of("invalid capture index"))
        : _captures[index] switch
        {
            (_, Unclosed) => ScriptError.Throw("unfinished capture"),
            (var start, Position) => start + 1,
            var (start, length) => Values.TextOf(text.AsSpan(start, length)),
        };

    private static bool IsOfClass(char character, char name) => (char.IsAsciiLetter(name) ? char.ToLowerInvariant(name) : '\0') switch
    {
        'a' => char.IsAsciiLetter(character),
        'c' => character is < ' ' or '\x7f',
        'd' => char.IsAsciiDigit(character),
        'l' => char.IsAsciiLetterLower(character),
        'p' => character is > ' ' and < '\x7f' && !char.IsAsciiLetterOrDigit(character),
        's' => character is ' ' or (>= '\t' and <= '\r'),
        'u' => char.IsAsciiLetterUpper(character),
        'w' => char.IsAsciiLetterOrDigit(character),
        'x' => char.IsAsciiHexDigit(character),
        'z' => character == 0,
        _ => (bool?)null,
    } is { } isMember ? isMember != char.IsAsciiLetterUpper(name) : character == name;

    // As in C, a zero ends the pattern.
    private char PatternAt(int item) => item < pattern.Length ? pattern[item] : '\0';

    // Where the pattern from this item on ends in the text, or None.
    private int Match(int at, int item, int depth)
    {
        Sandbox.CheckDepth(depth++, MaxDepth);
        while (at != None)
        {
            _budget.Spend(2);
            switch (PatternAt(item), PatternAt(item + 1))
            {
                case ('\0', _):
                    return at;
                case ('$', '\0'):
                    return at == text.Length ? at : None;
                case ('(', var second):
                    return second == ')' ? Open(at, item + 2, Position, depth) : Open(at, item + 1, Unclosed, depth);
                case (')', _):
                    return Close(at, item + 1, depth);
                case ('%', 'b'):
                    (at, item) = (Balanced(at, PatternAt(item + 2), PatternAt(item + 3)), item + 4);
                    break;
                case ('%', 'f'):
                    (at, item) = (IsFrontier(at, item + 2) ? at : None, EndOfClass(item + 2));
                    break;
                case ('%', >= '0' and <= '9' and var digit):
                    (at, item) = (Again(at, digit - '1'), item + 2);
                    break;
                default:
                    var next = EndOfClass(item);
                    if (PatternAt(next) is '*' or '+' or '?' or '-')
                    {
                        return pattern[next] == '-' ? Shortest(at, item, next, depth) : Longest(at, item, next, depth);
                    }

                    (at, item) = (FitsAt(at, item, next) ? at + 1 : None, next);
                    break;
            }
        }

        return None;
    }

    private int Open(int at, int item, int kind, int depth)
    {
        _captures.Add(_captures.Count < MaxCaptures ? (at, kind) : throw ScriptError.Of("too many captures"));
        var end = Match(at, item, depth);
        if (end == None)
        {
            _captures.RemoveAt(_captures.Count - 1);
        }

        return end;
    }

    private int Close(int at, int item, int depth)
    {
        var open = _captures.FindLastIndex(static capture => capture.Length == Unclosed);
        var start = open >= 0 ? _captures[open].Start : throw ScriptError.Of("invalid pattern capture");
        _captures[open] = (start, at - start);
        var end = Match(at, item, depth);
        _captures[open] = (start, end == None ? Unclosed : at - start);
        return end;
    }

    private int Balanced(int at, char opening, char closing)
    {
        if (opening == 0 || closing == 0)
        {
            throw ScriptError.Of("unbalanced pattern");
        }

        for (var (end, level) = (at + 1, 1); end < text.Length && text[at] == opening; end++)
        {
            _budget.Spend(1);
            if ((level += text[end] == closing ? -1 : text[end] == opening ? 1 : 0) == 0)
            {
                return end + 1;
            }
        }

        return None;
    }

    private bool IsFrontier(int at, int item)
    {
        var next = PatternAt(item) == '[' ? EndOfClass(item) : throw ScriptError.Of("missing '[' after '%f' in pattern");
        return !IsInSet(at == 0 ? '\0' : text[at - 1], item, next) && IsInSet(at < text.Length ? text[at] : '\0', item, next);
    }

    private int Again(int at, int index)
    {
        var (start, length) = index >= 0 && index < _captures.Count && _captures[index].Length != Unclosed ? _captures[index]
            : throw ScriptError.Of("invalid capture index");
        _budget.SpendText(length);
        return length != Position && text.AsSpan(at).StartsWith(text.AsSpan(start, length)) ? at + length : None;
    }

    private int Shortest(int at, int item, int next, int depth)
    {
        int end;
        while ((end = Match(at, next + 1, depth)) == None && FitsAt(at, item, next))
        {
            at++;
        }

        return end;
    }

    private int Longest(int at, int item, int next, int depth)
    {
        var (count, end) = (0, None);
        while ((count == 0 || pattern[next] != '?') && FitsAt(at + count, item, next))
        {
            count++;
        }

        for (; end == None && count >= (pattern[next] == '+' ? 1 : 0); count--)
        {
            end = Match(at + count, next + 1, depth);
        }

        return end;
    }

    private int EndOfClass(int item)
    {
        if (pattern[item] != '[')
        {
            return pattern[item] != '%' ? item + 1
                : PatternAt(item + 1) != 0 ? item + 2 : throw ScriptError.Of("malformed pattern (ends with '%')");
        }

        item += PatternAt(item + 1) == '^' ? 2 : 1;
        do
        {
            _budget.Spend(1);
            item += PatternAt(item) == '%' ? 2 : PatternAt(item) != 0 ? 1 : throw ScriptError.Of("malformed pattern (missing ']')");
        }
        while (PatternAt(item) != ']');
        return item + 1;
    }

    private bool FitsAt(int at, int item, int next)
    {
        _budget.Spend(next - item);
        return at < text.Length && pattern[item] switch
        {
            '.' => true,
            '%' => IsOfClass(text[at], pattern[item + 1]),
            '[' => IsInSet(text[at], item, next),
            var literal => literal == text[at],
        };
    }

    private bool IsInSet(char character, int item, int next)
    {
        var (isNegated, isFound) = (pattern[item + 1] == '^', false);
        for (var set = pattern.AsSpan((item + (isNegated ? 2 : 1))..(next - 1)); !set.IsEmpty && !isFound;)
        {
            (isFound, var length) = set switch
            {
                ['%', var name, ..] => (IsOfClass(character, name), 2),
                [var first, '-', var last, ..] => (first <= character && character <= last, 3),
                _ => (set[0] == character, 1),
            };
            set = set[length..];
        }

        return isFound != isNegated;
    }
}
