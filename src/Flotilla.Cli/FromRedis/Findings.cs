using Flotilla.Server;

namespace Flotilla.Cli.FromRedis;

/// <summary>One line of the report of <c>flotilla copy-redis</c>: the keys that differ, or were not copied, for the same reason.</summary>
/// <param name="Reason">What they have in common.</param>
/// <param name="Keys">Their number.</param>
/// <param name="Examples">The first few, shortened and safe for terminals.</param>
internal sealed record Finding(string Reason, long Keys, IReadOnlyList<string> Examples);

/// <summary>Counts keys by a reason, and keeps a few examples of each. Several threads may add.</summary>
internal sealed class Findings
{
    private const int MaxExamples = 5;
    private const int MaxExampleChars = 80;
    private readonly Lock _gate = new();
    private readonly SortedDictionary<string, Finding> _found = new(StringComparer.Ordinal);

    /// <summary>All findings, sorted by reason.</summary>
    public IReadOnlyList<Finding> All => [.. _found.Values];

    /// <summary>The number of keys in all findings.</summary>
    public long Keys => _found.Values.Sum(static finding => finding.Keys);

    /// <summary>A number of keys as messages show it, such as "1 key" or "2,000 keys".</summary>
    public static string ShowCount(long keys) => keys == 1 ? "1 key" : $"{keys:N0} keys";

    /// <summary>A key as messages show it.</summary>
    public static string Show(byte[] key)
    {
        var text = Printable.Field(key);
        if (text.Length <= MaxExampleChars)
        {
            return text;
        }

        // Do not cut between the two halves of a surrogate pair.
        var length = char.IsLowSurrogate(text[MaxExampleChars]) ? MaxExampleChars - 1 : MaxExampleChars;
        return $"{text[..length]}…";
    }

    /// <summary>Counts a key, or several with one example.</summary>
    public void Add(string reason, byte[] example, long keys = 1)
    {
        using var locked = _gate.EnterScope();
        if (keys > 0)
        {
            var (_, count, examples) = _found.GetValueOrDefault(reason) ?? new Finding(reason, 0, []);
            _found[reason] = new Finding(
                Printable.Field(reason), count + keys, examples.Count < MaxExamples ? [.. examples, Show(example)] : examples);
        }
    }
}
