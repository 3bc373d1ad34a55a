using System.Text.RegularExpressions;

namespace Flotilla.Tidy.Tests;

/// <summary>
/// <c>scripts/seeded-bugs.sh</c> applies known bugs as patches (<c>docs/internals/simulator.md</c>). Each patch must still fit the code.
/// </summary>
public sealed partial class SeededBugTests
{
    [GeneratedRegex(@"^\+\+\+ b/(?<path>\S+)\n(?<hunks>(?:@@.*\n(?:(?:[ +-].*)?\n)+)+)", RegexOptions.Multiline)]
    private static partial Regex Change();

    [GeneratedRegex(@"^@@.*\n(?<lines>(?:(?:[ +-].*)?\n)+)", RegexOptions.Multiline)]
    private static partial Regex Hunk();

    // In these suites, seeded-bugs.sh runs only the tests that are tagged with the bug's hazard.
    [GeneratedRegex(@"^Found by (?<suite>Flotilla\.(?:Node|Extensions)\.Tests)$", RegexOptions.Multiline)]
    private static partial Regex SlowSuite();

    private static List<SourceFile> Patches =>
        [.. Repository.Files.Where(f => f.Extension == ".patch" && f.IsUnder("tests/Flotilla.Simulation/bugs"))];

    /// <summary>The lines that a patch expects in a file, and that are not there.</summary>
    private static IEnumerable<string> Misfits(SourceFile patch)
    {
        var changes = Change().Matches(patch.Text);
        if (changes.Count == 0)
        {
            yield return $"{patch.Path}: no unified diff";
        }

        foreach (Match change in changes)
        {
            var path = change.Groups["path"].Value;
            var text = Repository.Find(path)?.Text;
            foreach (Match hunk in Hunk().Matches(change.Groups["hunks"].Value))
            {
                var expected = hunk.Groups["lines"].Value.TrimEnd('\n')
                    .Split('\n').Where(l => !l.StartsWith('+')).Select(l => (l.Length > 0 ? l[1..] : l) + "\n");
                if (text is null || !("\n" + text).Contains("\n" + string.Concat(expected), StringComparison.Ordinal))
                {
                    yield return $"{patch.Path}:{patch.LineAt(change.Groups["hunks"].Index + hunk.Index)}: not found in {path}";
                }
            }
        }
    }

    [Fact]
    public void Every_seeded_bug_fits_the_code()
    {
        Assert.NotEmpty(Patches);
        Findings.None(
            Patches.SelectMany(Misfits),
            "The code around these seeded bugs has changed. Put each bug by hand into the code as it is now, "
                + "write it anew with `git diff > PATCH` (keep a line `Seeds from`), "
            + "take it out again, and see it found: scripts/seeded-bugs.sh NN. A bug that the code can't have any more is deleted:");
    }

    [Fact]
    public void A_slow_suite_that_must_find_a_seeded_bug_has_a_test_with_its_hazard() => Findings.None(
        Patches.Where(LacksTaggedTest).Select(patch => patch.Path),
        "No test would run for these seeded bugs. Tag the test that finds each with [Trait(\"Hazard\", \"NN\")]:");

    private static bool LacksTaggedTest(SourceFile patch)
    {
        if (SlowSuite().Match(patch.Text) is not { Success: true } header)
        {
            return false;
        }

        var hazard = Path.GetFileName(patch.Path).Split('-')[0].TrimStart('0');
        return !Repository.CSharp
            .Where(file => file.IsUnder($"tests/{header.Groups["suite"].Value}"))
            .Any(file => file.Text.Contains($"Trait(\"Hazard\", \"{hazard}\")", StringComparison.Ordinal));
    }
}
