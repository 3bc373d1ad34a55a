namespace Flotilla.Linearizability.Tests;

/// <summary>
/// The checker of transactions. A step is its start and end as digits, its outcome (<c>.</c> answered, <c>?</c> unknown, <c>!</c> refused),
/// and its commands: <c>x+a</c> appends, and <c>x=ab</c> reads. The names of the anomalies are those of Adya's thesis (1999).
/// </summary>
public sealed class AppendHistories
{
    [Theory]
    [InlineData("one after the other", "01. x+a y+b, 23. x=a y=b x+c x=ac", "ac", "b")]
    [InlineData("the later of two concurrent steps comes first", "09. x+a y+b, 12. x+c y+d", "ca", "db")]
    [InlineData("an unknown step takes effect late", "01? x+a y+b, 23. x= y=, 45. x=a", "a", "b")]
    [InlineData("an unknown and a refused step do nothing", "01. x+a, 23? x= y+b, 45! x= y+c", "a", "")]
    public void A_right_history_passes(string name, string steps, string x, string y) => Assert.True(Check(steps, x, y) is null, name);

    [Theory]
    [InlineData("G0, write cycle", "09. x+a y+b, 09. x+c y+d", "ac", "db", "a cycle")]
    [InlineData("G1a, aborted read", "09! x+a, 09. x=a", "", "", "contradict")]
    [InlineData("G1b, intermediate read", "09. x+a x+b, 09. x=a", "ab", "", "a cycle")]
    [InlineData("G1c, circular information flow", "09. x+a y=b, 09. y+b x=a", "a", "b", "a cycle")]
    [InlineData("G-single, read skew", "09. x+a y+b, 09. x=a y=", "a", "b", "a cycle")]
    [InlineData("G2, write skew", "09. x= y+a, 09. y= x+b", "b", "a", "a cycle")]
    [InlineData("long fork", "09. x+a, 09. y+b, 09. x=a y=, 09. x= y=b", "a", "b", "a cycle")]
    [InlineData("stale read", "01. x+a y+b, 23. y=", "a", "b", "a cycle")]
    [InlineData("single reads see a half", "09? x+a y+b, 12. x=a, 34. y=", "a", "b", "a cycle")]
    [InlineData("causal reverse", "12. x+a, 34. y+b, 09. x= y=b", "a", "b", "a cycle")]
    [InlineData("read from the future", "01. x=a, 23. x+a", "a", "", "a cycle")]
    [InlineData("lost update", "09. x= x+a, 09. x= x+b", "ab", "", "changed during")]
    [InlineData("own write not seen", "01. x+a x=", "a", "", "changed during")]
    [InlineData("lost write", "01. x+a", "", "", "contradict")]
    [InlineData("half a transaction", "01? x+a y+b", "a", "", "contradict")]
    [InlineData("refused but written", "01! x+a", "a", "", "refused")]
    [InlineData("repeated last write", "01. x+a", "aa", "", "repeated")]
    [InlineData("repeated write", "01. x+a, 23. x+b", "aab", "", "repeated")]
    public void A_wrong_history_fails(string name, string steps, string x, string y, string reason) =>
        Assert.True(Check(steps, x, y)?.Contains(reason, StringComparison.Ordinal), $"{name}: {Check(steps, x, y)}");

    [Fact]
    public void The_steps_of_a_pipeline_keep_their_order()
    {
        var steps = Parse("09. x+a, 09. x+b");
        Assert.Null(AppendHistory.Check(steps, Values("ba", "")));
        Assert.NotNull(AppendHistory.Check([.. steps.Select(static step => step with { Client = "one" })], Values("ba", "")));
    }

    [Fact]
    public void It_agrees_with_a_search_of_all_orders()
    {
        var (random, passed) = (new Random(1), 0);
        for (var round = 0; round < 2000; round++)
        {
            // The commands of four steps run without isolation, and the times are arbitrary.
            var final = Values("", "");
            var texts = Enumerable.Range(0, 4).Select(_ => random.Next(5)).Select(at => $"{at}{at + random.Next(6)}.").ToArray();
            foreach (var token in "abcdef")
            {
                var (key, writes) = (random.Next(2) == 0 ? "x" : "y", random.Next(2) == 0);
                texts[random.Next(texts.Length)] += writes ? $" {key}+{token}" : $" {key}={final[key]}";
                final[key] += writes ? $"{token}" : "";
            }

            var history = string.Join(", ", texts);
            var passes = AppendHistory.Check(Parse(history), final) is null;
            Assert.True(passes == HasOrder(Parse(history), Values("", ""), final), history);
            passed += passes ? 1 : 0;
        }

        Assert.InRange(passed, 200, 1800);
    }

    private static bool HasOrder(AppendStep[] left, Dictionary<string, string> before, Dictionary<string, string> final) =>
        left.Length == 0 ? before.SequenceEqual(final) : left.Any(next =>
        {
            var (values, fits) = (Values(before["x"], before["y"]), left.All(other => other.EndUs >= next.StartUs));
            foreach (var command in next.Commands)
            {
                fits &= command.Read is null || command.Read == values[command.Key];
                values[command.Key] += command.Token;
            }

            return fits && HasOrder([.. left.Except([next])], values, final);
        });

    private static string? Check(string steps, string x, string y) => AppendHistory.Check(Parse(steps), Values(x, y));

    private static Dictionary<string, string> Values(string x, string y) => new(StringComparer.Ordinal) { ["x"] = x, ["y"] = y };

    private static AppendStep[] Parse(string steps) =>
    [
        .. steps.Split(", ").Select(static (step, client) => new AppendStep(
            $"c{client}", step[0] - '0', step[1] - '0', step[2] switch { '.' => Outcome.Ok, '?' => Outcome.Unknown, _ => Outcome.Fail },
            [.. step.Split(' ').Skip(1).Select(CommandOf)])),
    ];

    private static AppendCommand CommandOf(string text) =>
        text[1] == '+' ? new(text[..1], text[2..], null) : new(text[..1], null, text.Length - 2, text[2..]);
}
