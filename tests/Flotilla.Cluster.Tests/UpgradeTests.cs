using Flotilla.Cluster.Tests.Harness;

namespace Flotilla.Cluster.Tests;

/// <summary>
/// Upgrades a cluster of an earlier release one node at a time under load, and downgrades it again, as docs/operate/upgrade.md describes.
/// <c>scripts/upgrade.sh</c> takes any commit.
/// </summary>
public sealed class UpgradeTests(ITestOutputHelper output)
{
    /// <summary>Every later release must be able to upgrade its clusters. <c>scripts/test.sh</c> builds it before the suites.</summary>
    private const string FirstRelease = "1b6bace";

    private const int NoSuchCommit = 2;

    private static readonly string? From = Environment.GetEnvironmentVariable("FLOTILLA_UPGRADE_FROM");

    [Fact]
    [Trait("Hazard", "70")]
    public async Task An_earlier_release_is_upgraded_one_node_at_a_time_and_back_without_a_client_error()
    {
        var built = Shell.Run($"{WorkTree.Root}/scripts/shared/build-release.sh", [From ?? FirstRelease], Timeout.InfiniteTimeSpan);
        Assert.SkipWhen(From is null && built.ExitCode == NoSuchCommit, built.Error);
        Assert.True(built.ExitCode == 0, built.Error);
        var earlier = built.Output.Trim();
        await using var cluster = new TestCluster(3);
        foreach (var node in cluster.Nodes)
        {
            node.Program = earlier;
        }

        await cluster.StartAsync();
        await using var load = new KeyedLoad(cluster.Options, cluster.Options with { DirectRouting = true });
        await load.EachKeyIsWrittenAsync();
        if (From is null)
        {
            // The whole upgrade takes minutes, so only scripts/upgrade.sh runs it.
            var node = await cluster.LeaderAsync(1);
            await ReplaceAsync(node, Shell.Cli, cluster, load);
            await ReplaceAsync(node, earlier, cluster, load);
        }
        else
        {
            await GoTheWholeWayAsync(cluster, earlier, load);
        }

        output.WriteLine(await load.FinishAsync());
    }

    private async Task GoTheWholeWayAsync(TestCluster cluster, string earlier, KeyedLoad load)
    {
        foreach (var program in new[] { Shell.Cli, earlier, Shell.Cli })
        {
            foreach (var node in cluster.Nodes)
            {
                await ReplaceAsync(node, program, cluster, load);
                if (program == Shell.Cli && node != cluster.Nodes[^1])
                {
                    var refused = cluster.Flotilla("upgrade", "finish");
                    Assert.True(
                        refused.ExitCode == 1
                            && refused.Error.Contains($"node {cluster.Nodes[^1].Id} runs release", StringComparison.Ordinal),
                        refused.Error);
                }
            }
        }

        var finished = cluster.Flotilla("upgrade", "finish");
        output.WriteLine(finished.Output + finished.Error);
        Assert.True(finished.ExitCode == 0, finished.Error);
        await load.EachKeyIsWrittenAsync();
        await Eventually.IsTrueAsync(
            () => cluster.Nodes.All(static node => node.Said.Contains("has format level", StringComparison.Ordinal)),
            "every data directory says which level it has reached");

        await UpgradeRingAsync(cluster, load);

        // An earlier release can no longer read the data or join the cluster, and says so.
        var back = cluster.Nodes[0];
        await back.StopAsync();
        back.Program = earlier;
        cluster.Start(back);
        await back.EndedAsync();
        Assert.Contains("Nothing was changed. Start the node with the ", back.Said, StringComparison.Ordinal);
        await ReplaceAsync(back, Shell.Cli, cluster, load, isStopped: true);
        var joining = cluster.Join(cluster.Nodes[1], earlier);
        await Eventually.IsTrueAsync(
            () => joining.Said.Contains("runs release", StringComparison.Ordinal),
            "an earlier release that wants to join is told why it can't");
        output.WriteLine(joining.Said);
    }

    /// <summary>
    /// Moves the slots to their owners by the newest ring. Nodes that never took a snapshot then restart from their logs.
    /// </summary>
    private async Task UpgradeRingAsync(TestCluster cluster, KeyedLoad load)
    {
        var upgraded = cluster.Flotilla("ring", "upgrade", "--yes");
        output.WriteLine(upgraded.Output + upgraded.Error);
        Assert.True(upgraded.ExitCode == 0, upgraded.Error);
        foreach (var node in cluster.Nodes)
        {
            await ReplaceAsync(node, Shell.Cli, cluster, load);
        }

        var shown = cluster.Flotilla("ring").Output;
        Assert.Contains("1\tactive\t2\t5319\t", shown, StringComparison.Ordinal);
        Assert.Contains("3\tactive\t2\t6007\t", shown, StringComparison.Ordinal);
    }

    private static async Task ReplaceAsync(TestNode node, string program, TestCluster cluster, KeyedLoad load, bool isStopped = false)
    {
        if (!isStopped)
        {
            await node.StopAsync();
        }

        node.Program = program;
        await cluster.StartAsync(node);
        await load.EachKeyIsWrittenAsync();
    }
}
