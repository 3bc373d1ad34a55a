namespace Flotilla.Cluster.Tests.Harness;

/// <summary>The program at an earlier commit of this repository. It is built once for each commit, below artifacts/.</summary>
internal static class EarlierRelease
{
    /// <summary>The first release whose clusters every later release must be able to upgrade, one node at a time.</summary>
    public const string First = "1b6bace";

    /// <summary>The full hash of a commit, or null if this clone does not have it, for example a shallow clone.</summary>
    public static string? HashOf(string commit) =>
        Shell.Run("git", ["-C", WorkTree.Root, "rev-parse", "--verify", "--quiet", $"{commit}^{{commit}}"])
            is (0, var hash, _)
                ? hash.Trim()
                : null;

    /// <summary>The message when a commit is missing.</summary>
    public static string Missing(string commit) =>
        $"{WorkTree.Root} has no commit {commit}, whose program an upgrade begins with. A clone needs its history: git fetch --unshallow";

    /// <summary>The assembly of the command line at a commit. Builds it first, which takes about ten seconds.</summary>
    /// <exception cref="InvalidOperationException">There is no such commit here, or it can't be built.</exception>
    public static string Of(string commit)
    {
        var hash = HashOf(commit) ?? throw new InvalidOperationException(Missing(commit));
        var folder = Path.Combine(WorkTree.Root, "artifacts", "releases", hash);
        var program = Path.Combine(folder, "src", "Flotilla.Cli", "bin", "Release", "net10.0", "flotilla.dll");
        var complete = Path.Combine(folder, "complete");
        if (!File.Exists(complete))
        {
            // An interrupted build may have left files, so the folder is emptied. The compiler's server outlives the build, so it
            // must not hold the output streams that are read here.
            const string Build = """
                set -eo pipefail
                rm -rf "$1" && mkdir -p "$1"
                git archive "$2" | tar x -C "$1"
                cd "$1"
                if ! dotnet build src/Flotilla.Cli -c Release -nologo -v quiet -nodeReuse:false \
                    -p:MachineCode=false -p:RunAnalyzers=false > build.log 2>&1 < /dev/null; then
                    grep error build.log | sort -u | head -n 20
                    exit 1
                fi
                touch complete
                """;
            var (built, said, error) = Shell.Run(
                "bash",
                ["-c", $"cd \"$3\"\n{Build}", "build", folder, hash, WorkTree.Root],
                timeout: TimeSpan.FromMinutes(5));
            if (built != 0)
            {
                throw new InvalidOperationException($"commit {commit} can't be built:\n{said}{error}");
            }
        }

        return program;
    }
}
