namespace Flotilla.Cli.Flags;

/// <summary>Suggests names for a misspelt word.</summary>
internal static class Suggestions
{
    private const int FewestLetters = 3;

    /// <summary>The most similar name, if it is similar enough for a typing error.</summary>
    public static string? Nearest(string word, IEnumerable<string> names) =>
        names.Select(name => (name, distance: Distance(word, name)))
            .Where(c => c.distance <= Math.Max(1, Math.Min(word.Length, c.name.Length) / 3))
            .OrderBy(c => c.distance)
            .ThenBy(c => !c.name.StartsWith(word, StringComparison.Ordinal))
            .ThenBy(c => c.name, StringComparer.Ordinal)
            .Select(c => c.name).FirstOrDefault();

    /// <summary>
    /// "; did you mean …?" with the most similar name, or the shortest one that begins with the word. Empty if there is none.
    /// </summary>
    public static string Clause(string word, IReadOnlyCollection<string> names)
    {
        var isLongEnough = word.TrimStart('-').Length >= FewestLetters;
        var suggestion = Nearest(word, names)
            ?? (isLongEnough
                ? names.Where(name => name.StartsWith(word, StringComparison.Ordinal)).MinBy(static name => name.Length)
                : null);
        return suggestion is null ? "" : Clause(suggestion);
    }

    /// <summary>"; did you mean …?"</summary>
    public static string Clause(string suggestion) => $"; did you mean '{suggestion}'?";

    /// <summary>
    /// The edit distance (Damerau-Levenshtein, in its restricted form): the number of insertions, deletions, replacements and swaps of
    /// neighbouring letters that turn one word into the other.
    /// </summary>
    public static int Distance(string a, string b)
    {
        // table[i, j] is the distance between the first i letters of a and the first j letters of b.
        var table = new int[a.Length + 1, b.Length + 1];
        for (var i = 0; i <= a.Length; i++)
        {
            for (var j = 0; j <= b.Length; j++)
            {
                if (i == 0 || j == 0)
                {
                    table[i, j] = i + j;
                    continue;
                }

                var cost = a[i - 1] == b[j - 1] ? 0 : 1;
                table[i, j] = Math.Min(Math.Min(table[i - 1, j], table[i, j - 1]) + 1, table[i - 1, j - 1] + cost);
                if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
                {
                    table[i, j] = Math.Min(table[i, j], table[i - 2, j - 2] + 1);
                }
            }
        }

        return table[a.Length, b.Length];
    }
}
