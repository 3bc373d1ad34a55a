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
        var patches = Repository.Files.Where(f => f.Extension == ".patch" && f.IsUnder("tests/Flotilla.Simulation/bugs")).ToList();
        Assert.NotEmpty(patches);
        Findings.None(
            patches.SelectMany(Misfits),
            "The code around these seeded bugs has changed. Put each bug by hand into the code as it is now, "
                + "write it anew with `git diff > PATCH` (keep a line `Seeds from`), "
            + "take it out again, and see it found: scripts/seeded-bugs.sh NN. A bug that the code can't have any more is deleted:");
    }
}
