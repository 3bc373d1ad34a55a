namespace Flotilla.Cluster.Tests.Harness;

/// <summary>The programs of earlier commits.</summary>
internal static class Releases
{
    /// <summary>Builds a commit unless that was done before, and returns the path of its program.</summary>
    public static string Build(string commit)
    {
        Needs.Commit(commit);
        var built = Shell.Run($"{WorkTree.Root}/scripts/shared/build-release.sh", [commit], Timeout.InfiniteTimeSpan);
        Assert.True(built.ExitCode == 0, built.Error);
        return built.Output.Trim();
    }
}
