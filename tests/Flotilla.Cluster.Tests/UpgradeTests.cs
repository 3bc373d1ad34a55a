using Flotilla.Cluster.Tests.Harness;

namespace Flotilla.Cluster.Tests;

/// <summary>
/// Upgrades a cluster of the last release one node at a time under load, and downgrades it again, as docs/operate/upgrade.md describes.
/// <c>scripts/upgrade.sh</c> also takes a later commit.
/// </summary>
[Slow]
public sealed class UpgradeTests(ITestOutputHelper output)
{
    /// <summary><c>tests/suites.tsv</c> names it too, so that it is built before the suites.</summary>
    private const string LastRelease = "56e217ec";

    private static readonly string? From = Environment.GetEnvironmentVariable("FLOTILLA_UPGRADE_FROM");

    /// <summary>The pause between two scripts or transactions of a client. The usual run shares its cores with other tests.</summary>
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(From is null && !Soak.IsOn ? 200 : 50);

    private CollectionLoad? _collections;
    private BulkRecords? _bulk;

    [Fact]
    [Trait("Hazard", "70")]
    public async Task An_earlier_release_is_upgraded_one_node_at_a_time_and_back_without_a_client_error()
    {
        var earlier = Releases.Build(From ?? LastRelease);
        var exceedsCache = From is not null;
        await using var cluster = new TestCluster(3, exceedsCache ? ["--memory", BulkRecords.SmallMemory] : []);
        foreach (var node in cluster.Nodes)
        {
            node.Program = earlier;
        }

        var ports = RedisPorts.GiveTo(cluster);
        await cluster.StartAsync();
        _bulk = exceedsCache ? new BulkRecords(cluster.Options) : null;
        await CheckAndOverwriteBulkAsync();
        await using var collections = new CollectionLoad(ports, Pause, node => cluster.Nodes[node].Program == earlier);
        _collections = collections;
        var options = cluster.Options;
        if (From is not null)
        {
            // All nodes will be down at once, and by default a client does not wait for a cluster that does not run.
            options = options with { RefusedPatience = options.Timeout };
        }

        await using var load = new KeyedLoad(options, options with { DirectRouting = true });
        await WritesGoOnAsync(load);
        if (From is null)
        {
            // The whole upgrade takes minutes, so only scripts/upgrade.sh runs it.
            var node = await cluster.LeaderAsync(1);
            await ReplaceAsync(node, Shell.Cli, cluster, load);
            await ReplaceAsync(node, earlier, cluster, load);
            await KillAndReplaceAsync([node], Shell.Cli, cluster, load);
        }
        else
        {
            await GoTheWholeWayAsync(cluster, earlier, load);
        }

        output.WriteLine(await load.FinishAsync());
        output.WriteLine(await collections.FinishAsync());
        await cluster.ConvergedAsync();
    }

    [Fact(SkipType = typeof(Soak), SkipUnless = nameof(Soak.IsOn), Skip = Soak.Why)]
    [Trait("Hazard", "70")]
    public async Task A_move_and_a_new_replica_that_an_earlier_release_has_begun_arrive_after_the_upgrade()
    {
        const int Records = 300_000;
        var earlier = Releases.Build(LastRelease);
        await using var cluster = new TestCluster(3, "--shards", "1");
        cluster.Nodes.ToList().ForEach(node => node.Program = earlier);
        await cluster.StartAsync();
        var file = $"{cluster.DataDir(cluster.Nodes[0])}.tsv";
        var lines = Enumerable.Range(0, Records).Select(static number => $"bulk/{number:D6}\t{number:D999}");
        await File.WriteAllLinesAsync(file, lines, TestContext.Current.CancellationToken);
        Succeed(cluster, "load", file);
        Succeed(cluster, "snapshot");
        await using var load = new KeyedLoad(cluster.Options, cluster.Options with { DirectRouting = true });

        Succeed(cluster, "add-shard", "2");
        var joining = cluster.Join(cluster.Nodes[0], earlier);
        await Eventually.IsTrueAsync(async () => await joining.StatusAsync() is not null, "the new node runs");
        _ = cluster.Flotilla("add-node", joining.Id, $"{joining.Rpc}", "--shard", "1", "--wait", "1s");
        await BothAreUnderWayAsync(cluster);
        joining.Pause();
        foreach (var node in cluster.Nodes)
        {
            await ReplaceAsync(node, Shell.Cli, cluster, load);
        }

        await joining.KillAsync();
        joining.Program = Shell.Cli;
        cluster.StartJoining(joining, cluster.Nodes[0]);
        await Eventually.IsTrueAsync(async () => await joining.StatusAsync() is not null, "the new node runs again");
        await BothAreUnderWayAsync(cluster);
        Succeed(cluster, "upgrade", "finish");
        Succeed(cluster, "transfer-leader", "1");
        Succeed(cluster, "add-node", joining.Id, $"{joining.Rpc}", "--shard", "1", "--wait", "10m");
        output.WriteLine(await load.FinishAsync());
        Succeed(cluster, "ring", "upgrade", "--yes", "--wait", "10m");
        Succeed(cluster, "transfer-leader", "1", joining.Id);
        var found = cluster.Flotilla("scan", "--prefix", "bulk/").Output.Split('\n', StringSplitOptions.RemoveEmptyEntries);
        Assert.True(lines.SequenceEqual(found, StringComparer.Ordinal), $"{found.Length} records were found");
    }

    private static Task BothAreUnderWayAsync(TestCluster cluster) => Eventually.IsTrueAsync(
        async () => (await cluster.ConfigAsync()).Shards.Any(static shard => shard.Moves is not null && shard.Learners.Count > 0),
        "slots move, and the new node is a learner");

    private void Succeed(TestCluster cluster, params string[] command)
    {
        string[] line = [Shell.Cli, .. command, "--endpoint", string.Join(',', cluster.Endpoints)];
        var result = Shell.Run("dotnet", line, TimeSpan.FromMinutes(10));
        output.WriteLine($"{string.Join(' ', command)}: {result.Error}");
        Assert.Equal(0, result.ExitCode);
    }

    private async Task GoTheWholeWayAsync(TestCluster cluster, string earlier, KeyedLoad load)
    {
        await ReplayEachOthersLogsAsync(cluster, earlier, load);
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

            await CheckAndOverwriteBulkAsync();
        }

        var finished = cluster.Flotilla("upgrade", "finish");
        output.WriteLine(finished.Output + finished.Error);
        Assert.True(finished.ExitCode == 0, finished.Error);
        await WritesGoOnAsync(load);
        await Task.WhenAll(cluster.Nodes.Select(static node => node.SaysAsync("has format level")));
        await CheckAndOverwriteBulkAsync();

        await UpgradeRingAsync(cluster, load);
        await (_bulk?.CheckAsync() ?? Task.CompletedTask);

        // An earlier release can no longer read the data or join the cluster, and says so.
        var back = cluster.Nodes[0];
        await back.StopAsync();
        back.Program = earlier;
        cluster.Start(back);
        await back.EndedAsync();
        Assert.Contains("Nothing was changed. Start the node with the ", back.Said, StringComparison.Ordinal);
        await ReplaceAsync(back, Shell.Cli, cluster, load, isStopped: true);
        var joining = cluster.Join(cluster.Nodes[1], earlier);
        await joining.SaysAsync("runs release");
        output.WriteLine(joining.Said);
    }

    /// <summary>A killed node writes no checkpoint, so the other release applies its last entries again.</summary>
    private async Task ReplayEachOthersLogsAsync(TestCluster cluster, string earlier, KeyedLoad load)
    {
        await KillAndReplaceAsync([cluster.Nodes[0]], Shell.Cli, cluster, load);
        await KillAndReplaceAsync([cluster.Nodes[1]], Shell.Cli, cluster, load);
        await KillAndReplaceAsync([cluster.Nodes[0]], earlier, cluster, load);
        await KillAndReplaceAsync([.. cluster.Nodes], Shell.Cli, cluster, load);
        await KillAndReplaceAsync([.. cluster.Nodes], earlier, cluster, load);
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

    private Task CheckAndOverwriteBulkAsync() => _bulk?.CheckAndOverwriteAsync() ?? Task.CompletedTask;

    private async Task WritesGoOnAsync(KeyedLoad load)
    {
        await load.EachKeyIsWrittenAsync();
        if (_collections is not null)
        {
            await _collections.EachKeyIsWrittenAsync();
        }
    }

    private async Task KillAndReplaceAsync(TestNode[] nodes, string program, TestCluster cluster, KeyedLoad load)
    {
        await Task.WhenAll(nodes.Select(static node => node.KillAsync()));
        foreach (var node in nodes)
        {
            node.Program = program;
        }

        await cluster.StartAsync(nodes);
        await WritesGoOnAsync(load);
    }

    private async Task ReplaceAsync(TestNode node, string program, TestCluster cluster, KeyedLoad load, bool isStopped = false)
    {
        if (!isStopped)
        {
            await node.StopAsync();
        }

        node.Program = program;
        await cluster.StartAsync(node);
        await WritesGoOnAsync(load);
    }
}
