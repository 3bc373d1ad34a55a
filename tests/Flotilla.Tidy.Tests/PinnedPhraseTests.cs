namespace Flotilla.Tidy.Tests;

/// <summary>
/// The command line, and the nodes' count of refusals at a limit, search some errors for phrases. The errors may come from a process of the
/// previous release, or from a stored result. So the phrases must stay, while the rest of each text may be reworded.
/// </summary>
public sealed class PinnedPhraseTests
{
    [Theory]
    [InlineData("Server/Requests/Problems.cs", " Nothing was ", 21)]
    [InlineData("Scripts/ScriptRun.cs", "\"ERR the script was stopped, and nothing was written: \"", 1)]
    [InlineData("Scripts/Budget.cs", " ran longer", 2)]
    [InlineData("Scripts/Budget.cs", " memory", 2)]
    [InlineData("Scripts/ScriptError.cs", " memory", 1)]
    [InlineData("Redis/DataRun.cs", "; nothing was written", 2)]
    [InlineData("Redis/Collections/Collection.Pages.cs", "; nothing was written", 1)]
    public void The_phrases_that_programs_look_for_stay(string file, string phrase, int leastLines)
    {
        var source = Repository.Find($"src/Flotilla.{file}");
        Assert.NotNull(source);
        var lines = source.Text.Split('\n')
            .Where(static line => !line.TrimStart().StartsWith("//", StringComparison.Ordinal))
            .Count(line => line.Contains(phrase, StringComparison.Ordinal));
        Assert.True(lines >= leastLines, $"Programs need '{phrase}' in {leastLines} texts of {file}, but {lines} have it.");
    }
}
