using System.Globalization;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Testing;

namespace Flotilla.Shards.Tests.Redis.Comparison;

/// <summary>Makes random commands from the lines in tests/redis/random, whose notation tests/redis/README.md describes.</summary>
internal sealed class CommandGrammar
{
    private readonly Dictionary<string, Action> _rules = new(StringComparer.Ordinal);
    private readonly List<(string[] Tags, Action Write)> _lines = [];
    private readonly StringBuilder _text = new();
    private SplitMix64 _random;
    private int _rising;

    public CommandGrammar(ulong seed)
    {
        _random = new SplitMix64(seed);
        _rules["rising"] = () => _text.Append(++_rising);
        _rules["recent"] = () => _text.Append(Math.Max(0, _rising - Below(30)));
        var files = Directory.GetFiles(Path.Combine(WorkTree.Root, "tests", "redis", "random")).Order(StringComparer.Ordinal);
        foreach (var line in files.SelectMany(File.ReadLines).Where(static line => line is not ("" or ['#', ..])))
        {
            var at = 0;
            if (line.Split(' ', 3) is [var name, "=", var rule])
            {
                _rules.Add(name, Choice(rule, ref at));
            }
            else
            {
                var parts = line.Split(": ");
                _lines.AddRange(Enumerable.Repeat((parts[..^1], Choice(parts[^1], ref at)), parts.Contains("often") ? 8 : 1));
            }
        }
    }

    public (string[] Tags, string[] Words) Next()
    {
        var (tags, write) = _lines[Below(_lines.Count)];
        var words = WordsOf(write);
        if (!tags.Contains("exact") && _random.Chance(0.12))
        {
            var at = 1 + Below(words.Count);
            words.RemoveRange(at, Math.Min(Below(2), words.Count - at));
            words.InsertRange(at, _random.Chance(0.8) ? WordsOf(_rules["odd"]) : []);
        }

        return (tags, [.. words]);
    }

    private static long Number(string text) => long.Parse(text, CultureInfo.InvariantCulture);

    private static Action Repeated(Action write, Func<int> times) => () =>
    {
        for (var left = times(); left > 0; left--)
        {
            write();
        }
    };

    private int Below(int limit) => (int)_random.Below(limit);

    private List<string> WordsOf(Action write)
    {
        _text.Clear();
        write();
        return [.. _text.ToString().Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(static word => word.Trim('"'))];
    }

    // Reads alternatives up to the closing bracket.
    private Action Choice(string line, ref int at)
    {
        var choices = new List<Action?> { null };
        while (at < line.Length && line[at++] is not (')' or ']' or '}') and var next)
        {
            if (next == '|')
            {
                choices.Add(null);
                continue;
            }

            choices[^1] += next switch
            {
                '(' => Choice(line, ref at),
                '[' => Repeated(Choice(line, ref at), () => Below(2)),
                '{' => Repeated(Choice(line, ref at) + Literal(' '), () => 1 + Below(_random.Chance(0.2) ? 300 : 4)),
                '<' => Named(line[at..((at = line.IndexOf('>', at) + 1) - 1)]),
                _ => Literal(next == '\\' ? line[at++] : next),
            };
        }

        return () => choices[Below(choices.Count)]?.Invoke();
    }

    private Action Literal(char character, int times = 1) => () => _text.Append(character, times);

    private Action Named(string name) =>
        name.Split("..") is [var low, var high] ? () => _text.Append(Number(low) + _random.Below(Number(high) - Number(low) + 1))
        : name is [var character, '*', .. var times] ? Literal(character, (int)Number(times))
        : () => _rules[name]();
}
