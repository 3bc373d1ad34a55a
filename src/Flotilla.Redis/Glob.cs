namespace Flotilla.Redis;

/// <summary>The patterns of KEYS, SCAN and HSCAN: <c>*</c>, <c>?</c>, <c>[a-z]</c> and <c>[^a]</c>. A <c>\</c> quotes them.</summary>
public static class Glob
{
    /// <summary>The text that every match begins with.</summary>
    public static ReadOnlyMemory<byte> PrefixOf(ReadOnlyMemory<byte> pattern) =>
        pattern.Span.IndexOfAny("*?[\\"u8) is >= 0 and var special ? pattern[..special] : pattern;

    /// <summary>
    /// Whether a text matches. After a mismatch, only the last <c>*</c> is retried with one more character. So the time is at most the
    /// product of both lengths.
    /// </summary>
    public static bool Matches(ReadOnlySpan<byte> pattern, ReadOnlySpan<byte> text) => Matches(pattern, text, long.MaxValue, out _);

    /// <summary>Whether a text matches. Counts the pattern bytes that are compared, and gives up with false at the limit.</summary>
    internal static bool Matches(ReadOnlySpan<byte> pattern, ReadOnlySpan<byte> text, long limit, out long comparisons)
    {
        comparisons = pattern.Length;
        var (at, offset) = (0, 0);
        var (patternAfterStar, textAfterStar) = (-1, 0);
        while (offset < text.Length)
        {
            if (at < pattern.Length && pattern[at] == '*')
            {
                (patternAfterStar, textAfterStar) = (++at, offset);
            }
            else if (at < pattern.Length && MatchesOne(pattern, ref at, text[offset]))
            {
                offset++;
            }
            else if (patternAfterStar >= 0 && comparisons < limit)
            {
                comparisons += at - patternAfterStar + 1;
                (at, offset) = (patternAfterStar, ++textAfterStar);
            }
            else
            {
                return false;
            }
        }

        return !pattern[at..].ContainsAnyExcept((byte)'*');
    }

    /// <summary>Matches one character against the pattern item at <c>at</c>, and moves <c>at</c> past that item.</summary>
    private static bool MatchesOne(ReadOnlySpan<byte> pattern, ref int at, byte character)
    {
        var first = pattern[at++];
        switch (first)
        {
            case (byte)'?':
                return true;
            case (byte)'[':
                return IsInClass(pattern, ref at, character);
            case (byte)'\\' when at < pattern.Length:
                return pattern[at++] == character;
            default:
                return first == character;
        }
    }

    // As in Redis, a class without an end goes to the end of the pattern, and a range may be backwards.
    private static bool IsInClass(ReadOnlySpan<byte> pattern, ref int at, byte character)
    {
        var isNegated = at < pattern.Length && pattern[at] == '^';
        at += isNegated ? 1 : 0;
        var isIn = false;
        while (at < pattern.Length && pattern[at] != ']')
        {
            if (pattern[at] == '\\' && at + 1 < pattern.Length)
            {
                at++;
                isIn |= pattern[at] == character;
            }
            else if (at + 2 < pattern.Length && pattern[at + 1] == '-')
            {
                var (low, high) = (Math.Min(pattern[at], pattern[at + 2]), Math.Max(pattern[at], pattern[at + 2]));
                isIn |= character >= low && character <= high;
                at += 2;
            }
            else
            {
                isIn |= pattern[at] == character;
            }

            at++;
        }

        at += at < pattern.Length ? 1 : 0;
        return isIn != isNegated;
    }
}
