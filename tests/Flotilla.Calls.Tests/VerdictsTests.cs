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
        ("write in a session, or with the client library's own idempotency key", Naming.Own, false),
        ("in doubt", Naming.Own, true),
        ("write with an idempotency key", Naming.Given, false),
        ("in doubt", Naming.Given, true),
        ("write in `quorum` or `async`", Naming.Register, false),
        ("in doubt", Naming.SameWrite, true),
        ("write without a write ID", Naming.Plain, false),
        ("version request", Naming.Drawing, false),
        ("opening or closing a session", Naming.Housekeeping, false),
    ];

    private static readonly (string Title, Said Said)[] Answers =
    [
        ("a result: success, not found, failed condition, bad request", Said.Result),
        ("no reply", Said.Nothing),
        ("no leader here, no majority, or no free disk space", Said.NotNow),
        ("the slot is moving, or has moved to another shard", Said.SlotGone),
        ("the shard never owned the slot", Said.NeverHadSlot),
        ("the shard has switched between its log and registers", Said.OtherMode),
        ("the session or register epoch has ended", Said.NameExpired),
        ("the idempotency key has expired", Said.KeyExpired),
        ("the idempotency key is for a period of the log that has ended", Said.KeySettled),
        ("rejected: overloaded, too large, or not supported in this mode", Said.Refused),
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
            $"docs/internals/write-deduplication.md does not show what Verdicts.cs says. Regenerate the table and commit it: {Update}");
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
        var text = new StringBuilder($"\n| reply | {string.Join(" | ", Attempts.Select(static a => a.Title))} |\n|---|");
        text.Insert(text.Length, "---|", Attempts.Length).Append('\n');
        foreach (var (title, said) in Answers)
        {
            text.Append($"| {title} | {string.Join(" | ", Attempts.Select(a => Word(Verdicts.Of(a.Naming, said, a.InDoubt))))} |\n");
        }

        return text.ToString();
    }

    private static string Word(Verdict verdict) => verdict == Verdict.InDoubt ? "doubt" : verdict.ToString().ToLowerInvariant();
}
