using System.Security.Cryptography;
using Flotilla.Cluster.Tests.Harness;

namespace Flotilla.Cluster.Tests;

/// <summary>Follows "Upgrade from 1.9.0 or earlier" of docs/operate/upgrade.md with real processes, after a wrong first try.</summary>
[Slow]
public sealed class ConversionTests
{
    /// <summary>1.9.0. <c>tests/suites.tsv</c> names it too, so that it is built before the suites.</summary>
    private const string OldRelease = "55de3327";

    [Fact(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    public async Task A_new_node_leaves_a_running_old_cluster_alone_and_two_nodes_convert_it_once_it_is_stopped()
    {
        var old = Releases.Build(OldRelease);
        await using var cluster = new TestCluster(3);
        var (first, lagging, last) = (cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]);
        cluster.Nodes.ToList().ForEach(node => node.Program = old);
        await cluster.StartAsync();
        Succeed(cluster, "put", "before", "1");

        await first.StopAsync();
        var files = FilesOf(cluster.DataDir(first));
        first.Program = Shell.Cli;
        cluster.Start(first);
        await first.EndedAsync();
        Assert.Matches("still serves at format level 9.*stop all nodes.*flotilla upgrade finish", first.Said);
        Assert.Equal(files, FilesOf(cluster.DataDir(first)));
        Assert.Contains("stop all nodes", cluster.Flotilla("upgrade").Error, StringComparison.Ordinal);

        first.Program = old;
        await cluster.StartAsync(first);
        await lagging.KillAsync();
        string[] keys = [.. Enumerable.Range(0, 6).Select(static number => $"missed{number}")];
        Array.ForEach(keys, key => Succeed(cluster, "put", key, "1"));

        await Task.WhenAll(first.KillAsync(), last.KillAsync());
        cluster.Nodes.ToList().ForEach(static node => node.Program = Shell.Cli);
        await cluster.StartAsync(first, lagging);
        Assert.All([.. keys, "before"], key => Assert.Equal("1", Succeed(cluster, "get", key).Trim()));

        await cluster.StartAsync(last);
        Succeed(cluster, "upgrade", "finish");
        Succeed(cluster, "put", "after", "1");
        await cluster.ConvergedAsync();
    }

    private static string Succeed(TestCluster cluster, params string[] command)
    {
        var result = cluster.Flotilla(command);
        Assert.True(result.ExitCode == 0, result.Error);
        return result.Output;
    }

    // Each file with the hash of its content. Even a refused start writes its process id, and counts in the identity.
    private static string[] FilesOf(string directory) =>
    [
        .. Directory.EnumerateFiles(directory, "*", SearchOption.AllDirectories).Order(StringComparer.Ordinal)
            .Where(static path => Path.GetFileName(path) is not ("identity.json" or "pid"))
            .Select(static path => $"{path} {Convert.ToHexString(SHA256.HashData(File.ReadAllBytes(path)))}"),
    ];
}
