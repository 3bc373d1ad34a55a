namespace Flotilla.Cli.Flags;

/// <summary>Suggests names for a misspelt word.</summary>
internal static class Suggestions
{
    private const int MinPrefixLength = 3;

    /// <summary>
    /// The most similar name, if it is similar enough for a typing error. Among equally similar names, one that begins with the word wins.
    /// </summary>
    public static string? Nearest(string word, IEnumerable<string> names) =>
        names.Select(name => (Name: name, Distance: Distance(word, name)))
            .Where(candidate => candidate.Distance <= MaxTypingErrors(word, candidate.Name))
            .OrderBy(candidate => candidate.Distance)
            .ThenByDescending(candidate => candidate.Name.StartsWith(word, StringComparison.Ordinal))
            .ThenBy(candidate => candidate.Name, StringComparer.Ordinal)
            .Select(candidate => candidate.Name).FirstOrDefault();

    /// <summary>
    /// "; did you mean …?" with the most similar name, or the shortest one that begins with the word. Empty if there is none.
    /// </summary>
    public static string Clause(string word, IReadOnlyCollection<string> names)
    {
        var suggestion = Nearest(word, names);
        if (suggestion is null && word.TrimStart('-').Length >= MinPrefixLength)
        {
            suggestion = names.Where(name => name.StartsWith(word, StringComparison.Ordinal)).MinBy(static name => name.Length);
        }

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

                var byInsertionOrDeletion = Math.Min(table[i - 1, j], table[i, j - 1]) + 1;
                var byReplacement = table[i - 1, j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1);
                table[i, j] = Math.Min(byInsertionOrDeletion, byReplacement);

                var areLastTwoLettersSwapped = i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1];
                if (areLastTwoLettersSwapped)
                {
                    table[i, j] = Math.Min(table[i, j], table[i - 2, j - 2] + 1);
                }
            }
        }

        return table[a.Length, b.Length];
    }

    /// <summary>One error for every three letters of the shorter word, but at least one.</summary>
    private static int MaxTypingErrors(string word, string name) => Math.Max(1, Math.Min(word.Length, name.Length) / 3);
}
