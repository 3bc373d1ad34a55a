using System.Text;
using System.Text.RegularExpressions;
using Flotilla.Contracts.Calls;
using Flotilla.Testing;

namespace Flotilla.Calls.Tests;

/// <summary>docs/internals/write-deduplication.md shows the table of <see cref="Verdicts"/>.</summary>
public sealed partial class VerdictsTests
{
    private const string Update = "FLOTILLA_UPDATE=1 dotnet run -c Release --project tests/Flotilla.Calls.Tests -- -class '*VerdictsTests'";

    private static readonly (string Title, Naming Naming, bool InDoubt)[] Attempts =
    [
        ("read", Naming.Read, false),
        ("write in a session, or under a key of the client library", Naming.Own, false),
        ("in doubt", Naming.Own, true),
        ("write under a key", Naming.Given, false),
        ("in doubt", Naming.Given, true),
        ("write by registers", Naming.Register, false),
        ("in doubt", Naming.SameWrite, true),
        ("write without a name", Naming.Plain, false),
        ("name drawn", Naming.Drawing, false),
        ("session opened or closed", Naming.Housekeeping, false),
    ];

    private static readonly (string Title, Said Said)[] Answers =
    [
        ("a result: done, not found, condition not met, bad request", Said.Result),
        ("nothing", Said.Nothing),
        ("not led here, no majority, no room here", Said.NotNow),
        ("the slot moves, or went to another shard", Said.SlotGone),
        ("the slot was never here", Said.NeverHadSlot),
        ("the shard answers in the other way: by its log, or by registers", Said.OtherMode),
        ("session or register epoch is over", Said.NameExpired),
        ("the key's life is over", Said.KeyExpired),
        ("the key's stretch of the log is over", Said.KeySettled),
        ("refused: too much waits, too large, not in this mode", Said.Refused),
    ];

    [GeneratedRegex(@"(?<=<!-- verdicts -->\n).*?\n(?=\n\| word)", RegexOptions.Singleline, 10_000)]
    private static partial Regex Table();

    [Fact]
    public async Task The_page_shows_the_table()
    {
        var path = Path.Combine(WorkTree.Root, "docs/internals/write-deduplication.md");
        var page = await File.ReadAllTextAsync(path, TestContext.Current.CancellationToken);
        Assert.Matches(Table(), page);
        var rendered = Table().Replace(page, Render(), 1);
        if (Environment.GetEnvironmentVariable("FLOTILLA_UPDATE") == "1")
        {
            await File.WriteAllTextAsync(path, rendered, TestContext.Current.CancellationToken);
            return;
        }

        Assert.True(
            page == rendered,
            $"docs/internals/write-deduplication.md does not show what Verdicts.cs says. Write the table anew and commit it: {Update}");
    }

    [Fact, Trait("Hazard", "34"), Trait("Hazard", "36")]
    public void Of_a_write_in_doubt_nothing_but_its_result_or_its_settlement_is_an_answer()
    {
        foreach (var said in Enum.GetValues<Said>())
        {
            Assert.Equal(said == Said.Result, Verdicts.Of(Naming.Own, said, inDoubt: true) == Verdict.Answer);
            Assert.Equal(said == Said.Result, Verdicts.Of(Naming.SameWrite, said, inDoubt: true) == Verdict.Answer);
            Assert.Equal(said is Said.Result or Said.KeySettled, Verdicts.Of(Naming.Given, said, inDoubt: true) == Verdict.Answer);
        }
    }

    private static string Render()
    {
        var text = new StringBuilder($"\n| the shard says | {string.Join(" | ", Attempts.Select(static a => a.Title))} |\n|---|");
        text.Insert(text.Length, "---|", Attempts.Length).Append('\n');
        foreach (var (title, said) in Answers)
        {
            text.Append($"| {title} | {string.Join(" | ", Attempts.Select(a => Word(Verdicts.Of(a.Naming, said, a.InDoubt))))} |\n");
        }

        return text.ToString();
    }

    private static string Word(Verdict verdict) => verdict == Verdict.InDoubt ? "doubt" : verdict.ToString().ToLowerInvariant();
}
