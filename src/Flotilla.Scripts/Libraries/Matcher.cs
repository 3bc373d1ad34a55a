using System.Buffers;

namespace Flotilla.Scripts.Libraries;

/// <summary>
/// Matches a Lua 5.1 pattern against a text by backtracking, and charges the work to the script's <see cref="Budget"/>.
/// <para>In all methods, <c>at</c> is an index in the text. <c>item</c> is the index in the pattern at which the current item starts, and
/// <c>next</c> the index after that item's character class. A method that matches returns the index in the text at which the match ends, or
/// <see cref="None"/>.</para>
/// </summary>
internal sealed class Matcher(string text, string pattern, bool mayAnchor)
{
    private const int None = -1;

    /// <summary>In place of a capture's length: its closing parenthesis was not reached yet.</summary>
    private const int Unclosed = -1;

    /// <summary>In place of a capture's length: it is <c>()</c>, which captures a position instead of a text.</summary>
    private const int PositionCapture = -2;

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

    /// <summary>Finds the first match, or the one after the previous match. An anchored pattern matches only once.</summary>
    public bool TryFindNext() => (Start == None || !_isAnchored) && TryFind(Math.Max(End, Start + 1));

    public bool TryFind(int from)
    {
        for (Start = from; Start <= (_isAnchored ? from : text.Length); Start++)
        {
            _captures.Clear();
            End = Match(Start, item: _isAnchored ? 1 : 0, depth: 0);
            if (End != None)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>The captures of the last match. If the pattern has none, <c>orWhole</c> returns the whole match instead.</summary>
    public LuaValue[] Captures(bool orWhole = true)
    {
        var count = _captures.Count == 0 && orWhole ? 1 : _captures.Count;
        return [.. Enumerable.Range(0, count).Select(Capture)];
    }

    /// <summary>A capture of the last match. If the pattern has no captures, index 0 is the whole match.</summary>
    public LuaValue Capture(int index)
    {
        if (index >= _captures.Count)
        {
            return index == 0 ? Values.TextOf(Whole) : throw ScriptError.Of("invalid capture index");
        }

        return _captures[index] switch
        {
            (_, Unclosed) => ScriptError.Throw("unfinished capture"),
            (var start, PositionCapture) => start + 1,
            var (start, length) => Values.TextOf(text.AsSpan(start, length)),
        };
    }

    /// <summary>
    /// Whether a character matches <c>%name</c>. An upper-case name negates its class, and a name that is no class stands for itself.
    /// </summary>
    private static bool IsOfClass(char character, char name)
    {
        bool? isMember = (char.IsAsciiLetter(name) ? char.ToLowerInvariant(name) : '\0') switch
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
            _ => null,
        };
        var isNegated = char.IsAsciiLetterUpper(name);
        return isMember is null ? character == name : isMember != isNegated;
    }

    // As in C, a zero ends the pattern.
    private char PatternAt(int item) => item < pattern.Length ? pattern[item] : '\0';

    // Where the pattern from this item on ends in the text, or None.
    private int Match(int at, int item, int depth)
    {
        Sandbox.CheckDepth(depth, MaxDepth);
        depth++;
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
                    return second == ')'
                        ? OpenCapture(at, item + 2, PositionCapture, depth)
                        : OpenCapture(at, item + 1, Unclosed, depth);
                case (')', _):
                    return CloseCapture(at, item + 1, depth);
                case ('%', 'b'):
                    at = MatchBalanced(at, opening: PatternAt(item + 2), closing: PatternAt(item + 3));
                    item += 4;
                    break;
                case ('%', 'f'):
                    at = IsFrontier(at, item + 2) ? at : None;
                    item = EndOfClass(item + 2);
                    break;
                case ('%', >= '0' and <= '9' and var digit):
                    at = MatchBackReference(at, digit - '1');
                    item += 2;
                    break;
                default:
                    var next = EndOfClass(item);
                    if (PatternAt(next) is '*' or '+' or '?' or '-')
                    {
                        return pattern[next] == '-' ? MatchLazily(at, item, next, depth) : MatchGreedily(at, item, next, depth);
                    }

                    at = ClassMatchesAt(at, item, next) ? at + 1 : None;
                    item = next;
                    break;
            }
        }

        return None;
    }

    private int OpenCapture(int at, int item, int kind, int depth)
    {
        if (_captures.Count >= MaxCaptures)
        {
            throw ScriptError.Of("too many captures");
        }

        _captures.Add((at, kind));
        var end = Match(at, item, depth);
        if (end == None)
        {
            _captures.RemoveAt(_captures.Count - 1);
        }

        return end;
    }

    private int CloseCapture(int at, int item, int depth)
    {
        var open = _captures.FindLastIndex(static capture => capture.Length == Unclosed);
        var start = open >= 0 ? _captures[open].Start : throw ScriptError.Of("invalid pattern capture");
        _captures[open] = (start, at - start);
        var end = Match(at, item, depth);
        _captures[open] = (start, end == None ? Unclosed : at - start); // Backtracking reopens the capture.
        return end;
    }

    /// <summary>Matches <c>%bxy</c>: an opening character, and everything up to the closing character that balances it.</summary>
    private int MatchBalanced(int at, char opening, char closing)
    {
        if (opening == 0 || closing == 0)
        {
            throw ScriptError.Of("unbalanced pattern");
        }

        if (at >= text.Length || text[at] != opening)
        {
            return None;
        }

        var level = 1;
        for (var end = at + 1; end < text.Length; end++)
        {
            _budget.Spend(1);
            if (text[end] == closing)
            {
                level--;
            }
            else if (text[end] == opening)
            {
                level++;
            }

            if (level == 0)
            {
                return end + 1;
            }
        }

        return None;
    }

    /// <summary>Matches <c>%f[set]</c>: the previous character is outside the set, and the current one is in it.</summary>
    private bool IsFrontier(int at, int item)
    {
        var next = PatternAt(item) == '[' ? EndOfClass(item) : throw ScriptError.Of("missing '[' after '%f' in pattern");
        var previous = at == 0 ? '\0' : text[at - 1];
        var current = at < text.Length ? text[at] : '\0';
        return !IsInSet(previous, item, next) && IsInSet(current, item, next);
    }

    private int MatchBackReference(int at, int index)
    {
        if (index < 0 || index >= _captures.Count || _captures[index].Length == Unclosed)
        {
            throw ScriptError.Of("invalid capture index");
        }

        var (start, length) = _captures[index];
        _budget.SpendText(length);
        return length != PositionCapture && text.AsSpan(at).StartsWith(text.AsSpan(start, length)) ? at + length : None;
    }

    /// <summary>Matches an item with the suffix <c>-</c>, repeated as few times as possible, and then the rest of the pattern.</summary>
    private int MatchLazily(int at, int item, int next, int depth)
    {
        var end = Match(at, next + 1, depth);
        while (end == None && ClassMatchesAt(at, item, next))
        {
            at++;
            end = Match(at, next + 1, depth);
        }

        return end;
    }

    /// <summary>
    /// Matches an item with the suffix <c>*</c>, <c>+</c> or <c>?</c>, repeated as often as possible, and then the rest of the pattern.
    /// </summary>
    private int MatchGreedily(int at, int item, int next, int depth)
    {
        var minCount = pattern[next] == '+' ? 1 : 0;
        var maxCount = pattern[next] == '?' ? 1 : int.MaxValue;
        var count = 0;
        while (count < maxCount && ClassMatchesAt(at + count, item, next))
        {
            count++;
        }

        // Give back one repetition at a time, until the rest of the pattern matches.
        var end = None;
        for (; end == None && count >= minCount; count--)
        {
            end = Match(at + count, next + 1, depth);
        }

        return end;
    }

    /// <summary>The index after the character class that starts at <c>item</c>: a single character, <c>%x</c> or <c>[set]</c>.</summary>
    private int EndOfClass(int item) => pattern[item] switch
    {
        '[' => EndOfSet(item),
        '%' when PatternAt(item + 1) == 0 => throw ScriptError.Of("malformed pattern (ends with '%')"),
        '%' => item + 2,
        _ => item + 1,
    };

    private int EndOfSet(int item)
    {
        item += PatternAt(item + 1) == '^' ? 2 : 1;

        // The first character always belongs to the set, even if it is ']'.
        do
        {
            _budget.Spend(1);
            if (PatternAt(item) == 0)
            {
                throw ScriptError.Of("malformed pattern (missing ']')");
            }

            item += PatternAt(item) == '%' ? 2 : 1;
        }
        while (PatternAt(item) != ']');
        return item + 1;
    }

    private bool ClassMatchesAt(int at, int item, int next)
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
        var isNegated = pattern[item + 1] == '^';
        var firstMember = item + (isNegated ? 2 : 1);
        var set = pattern.AsSpan(firstMember..(next - 1)); // Without the brackets.
        var isFound = false;
        while (!set.IsEmpty && !isFound)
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
