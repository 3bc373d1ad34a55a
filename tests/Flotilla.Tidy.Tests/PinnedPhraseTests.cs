namespace Flotilla.Tidy.Tests;

/// <summary>
/// The command line and the nodes of release 1.9.0 search some texts of newer nodes for phrases. These phrases must stay for as long as
/// a cluster can be upgraded from that release. The rest of each text may be reworded.
/// </summary>
public sealed class PinnedPhraseTests
{
    // A phrase that begins with a quotation mark must be at the start of its text.
    [Theory]
    [InlineData("Node/Replicas/Disk/DiskMonitor.cs", "\"the disk of node {node} is nearly full", 1)]
    [InlineData("Node/Operations/DivergedShards.cs", "its replicas differ", 1)]
    [InlineData("Node/Access/SecurityWarnings.cs", "its certificate", 2)]
    [InlineData("Node/Access/SecurityWarnings.cs", "all certificates", 1)]
    [InlineData("Node/Operations/Meters/StrainMonitor.cs", "Flotilla(\"hot-keys\")", 1)]
    [InlineData("Server/Insight/SizePage.cs", "The total is right", 1)]
    [InlineData("Server/Requests/Problems.cs", " Nothing was ", 21)]
    [InlineData("Scripts/ScriptRun.cs", "\"ERR the script was stopped, and nothing was written: \"", 1)]
    [InlineData("Scripts/Budget.cs", " ran longer", 2)]
    [InlineData("Scripts/Budget.cs", " memory", 2)]
    [InlineData("Scripts/ScriptError.cs", " memory", 1)]
    [InlineData("Redis/DataRun.cs", "; nothing was written", 2)]
    [InlineData("Redis/Collections/Collection.Pages.cs", "; nothing was written", 1)]
    public void The_phrases_that_release_1_9_0_looks_for_stay(string file, string phrase, int leastLines)
    {
        var source = Repository.Find($"src/Flotilla.{file}");
        Assert.NotNull(source);
        var lines = source.Text.Split('\n')
            .Where(static line => !line.TrimStart().StartsWith("//", StringComparison.Ordinal))
            .Count(line => line.Contains(phrase, StringComparison.Ordinal));
        Assert.True(lines >= leastLines, $"Release 1.9.0 needs '{phrase}' in {leastLines} texts of {file}, but {lines} have it.");
    }
}
