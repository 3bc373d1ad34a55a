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
    internal static bool Matches(ReadOnlySpan<byte> pattern, ReadOnlySpan<byte> text, long maxComparisons, out long comparisons)
    {
        comparisons = pattern.Length;
        var patternAt = 0;
        var textAt = 0;

        // Where matching resumes after a mismatch: behind the last star, and behind the text that this star has consumed.
        var patternAfterStar = -1; // No star yet.
        var textAfterStar = 0;
        while (textAt < text.Length)
        {
            if (patternAt < pattern.Length && pattern[patternAt] == '*')
            {
                patternAt++;
                patternAfterStar = patternAt;
                textAfterStar = textAt;
            }
            else if (patternAt < pattern.Length && MatchesOne(pattern, ref patternAt, text[textAt]))
            {
                textAt++;
            }
            else if (patternAfterStar >= 0 && comparisons < maxComparisons)
            {
                // Backtrack: the star consumes one more character.
                comparisons += patternAt - patternAfterStar + 1;
                textAfterStar++;
                patternAt = patternAfterStar;
                textAt = textAfterStar;
            }
            else
            {
                return false;
            }
        }

        // The text is used up, so only stars may remain in the pattern.
        return !pattern[patternAt..].ContainsAnyExcept((byte)'*');
    }

    /// <summary>Matches one character against the pattern item at <c>patternAt</c>, and moves <c>patternAt</c> past that item.</summary>
    private static bool MatchesOne(ReadOnlySpan<byte> pattern, ref int patternAt, byte character)
    {
        var first = pattern[patternAt++];
        switch (first)
        {
            case (byte)'?':
                return true;
            case (byte)'[':
                return IsInClass(pattern, ref patternAt, character);
            case (byte)'\\' when patternAt < pattern.Length:
                return pattern[patternAt++] == character;
            default:
                return first == character;
        }
    }

    // As in Redis, a class without an end goes to the end of the pattern, and a range may be backwards.
    private static bool IsInClass(ReadOnlySpan<byte> pattern, ref int patternAt, byte character)
    {
        var isNegated = patternAt < pattern.Length && pattern[patternAt] == '^';
        patternAt += isNegated ? 1 : 0;
        var isIn = false;
        while (patternAt < pattern.Length && pattern[patternAt] != ']')
        {
            if (pattern[patternAt] == '\\' && patternAt + 1 < pattern.Length)
            {
                patternAt++;
                isIn |= pattern[patternAt] == character;
            }
            else if (patternAt + 2 < pattern.Length && pattern[patternAt + 1] == '-')
            {
                var low = Math.Min(pattern[patternAt], pattern[patternAt + 2]);
                var high = Math.Max(pattern[patternAt], pattern[patternAt + 2]);
                isIn |= character >= low && character <= high;
                patternAt += 2;
            }
            else
            {
                isIn |= pattern[patternAt] == character;
            }

            patternAt++;
        }

        patternAt += patternAt < pattern.Length ? 1 : 0; // Skips the closing bracket.
        return isIn != isNegated;
    }
}
