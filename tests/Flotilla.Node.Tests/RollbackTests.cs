using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Storage.Disk;
using Flotilla.Storage.Identity;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>Older copies of data directories are restored, as from a snapshot of a virtual machine.</summary>
[Trait("Hazard", "17")]
public sealed class RollbackTests
{
    private static readonly ShardId Shard = new(1);

    [Theory, InlineData(ShardMode.Raft, true), InlineData(ShardMode.Raft, false), InlineData(ShardMode.Quorum, false)]
    public async Task A_node_that_was_rolled_back_is_replaced_by_itself_and_nothing_is_lost(ShardMode mode, bool leads)
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1, change: options => options with { Mode = mode });
        await cluster[0].Gateway.PutSurelyAsync("old", "1");
        var node = await cluster.LeaderAsync(Shard);
        node = leads ? node : (node + 1) % 3;
        var data = cluster.OptionsOf(node).DataDir;
        TestCluster.CopyDirectory(data, data + ".image");
        for (var i = 0; i < 20; i++)
        {
            await cluster[0].Gateway.PutSurelyAsync($"new{i}", "2");
        }

        if (mode == ShardMode.Quorum)
        {
            await OthersKnowOfRegistersAsync(cluster, node);
        }

        await RollBackAsync(cluster, node);
        await cluster.StartNodeAsync(node);
        var reason = await cluster[node].Failed.WaitAsync(TimeSpan.FromSeconds(60), TestContext.Current.CancellationToken);
        Assert.IsType<NodeRebuildsException>(reason);
        Assert.True(cluster.Log.Has(2600, mode == ShardMode.Quorum ? "it had acknowledged register record" : "rolled back"));
        await cluster.KillAsync(node);

        // A service manager would restart the node at once.
        await cluster.StartNodeAsync(node);
        await Eventually.IsTrueAsync(
            () => cluster[node].Gateway.View.Local.Any(r => r is { Admitted: true, Standing: Standing.Voter })
                && cluster[node].Gateway.View.Problems is null or { Count: 0 },
            "it votes again");
        Assert.Single(Directory.GetDirectories(data, "replaced-*"), static aside => Directory.Exists(Path.Combine(aside, "wal")));
        Assert.Equal("2", await cluster[node].Gateway.ReadSurelyAsync("new19"));
        Assert.Equal("1", await cluster[node].Gateway.ReadSurelyAsync("old"));
    }

    [Fact]
    public async Task Where_a_majority_was_rolled_back_nobody_goes_on_until_an_operator_accepts_it()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.PutSurelyAsync("k", "old");
        foreach (var node in new[] { 0, 1 })
        {
            TestCluster.CopyDirectory(cluster.OptionsOf(node).DataDir, cluster.OptionsOf(node).DataDir + ".image");
        }

        await Eventually.IsTrueAsync(async () =>
        {
            await cluster[0].Changes.TransferAsync(Shard, TestCluster.Id(2), TimeSpan.FromSeconds(2));
            return cluster.LeaderOf(Shard) == 2;
        }, "n3 leads");
        await cluster[2].Gateway.PutSurelyAsync("k", "new");
        await Eventually.IsTrueAsync(() => cluster[2].Gateway.View.Local is [{ IsQuiet: true }], "both have acknowledged everything");
        await cluster.StopAsync(2);
        await RollBackAsync(cluster, 0);
        await RollBackAsync(cluster, 1);

        // The others wait only briefly for the one that remembers, so it starts first.
        foreach (var node in new[] { 2, 0, 1 })
        {
            await cluster.StartNodeAsync(node);
        }

        await Eventually.IsTrueAsync(
            () => new[] { 0, 1 }.All(i =>
                cluster[i].Gateway.View.Problems?.Any(static w => w.Text.Contains("--accept-rollback", StringComparison.Ordinal)) == true),
            "both say what to do");
        Assert.Equal(-1, cluster.LeaderOf(Shard));

        await cluster.KillAsync(0);
        cluster.Change(0, static options => options with { AcceptRollback = true });
        await cluster.StartNodeAsync(0);
        Assert.Equal("new", await cluster[0].Gateway.ReadSurelyAsync("k"));
        Assert.IsType<NodeRebuildsException>(await cluster[1].Failed.WaitAsync(
            TimeSpan.FromSeconds(60), TestContext.Current.CancellationToken));
    }

    [Fact]
    public async Task In_async_an_operator_is_asked_and_asked_once()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1, change: options => options with { Mode = ShardMode.Async });
        await cluster[1].Gateway.PutSurelyAsync("old", "1");
        TestCluster.CopyDirectory(cluster.OptionsOf(1).DataDir, cluster.OptionsOf(1).DataDir + ".image");
        for (var i = 0; i < 20; i++)
        {
            await cluster[1].Gateway.PutSurelyAsync($"new{i}", "2");
        }

        await Eventually.IsTrueAsync(
            async () => await cluster[0].Gateway.ReadAsync("new19", new CallOptions(true, Stale: true, 0)) == "2",
            "another node has the last write too");
        await OthersKnowOfRegistersAsync(cluster, 1);
        await RollBackAsync(cluster, 1);
        await cluster.StartNodeAsync(1);
        await Eventually.IsTrueAsync(() => Warns("--accept-rollback"), "it says what to do");
        await cluster.KillAsync(1);

        foreach (var accept in new[] { true, false })
        {
            cluster.Change(1, options => options with { AcceptRollback = accept });
            await cluster.StartNodeAsync(1);
            await Eventually.IsTrueAsync(
                async () => await cluster[1].Gateway.ReadAsync("new19", new CallOptions(true, Stale: true, 0)) == "2",
                "it got from the others what it had forgotten");

            // The first message of the leader says what the leader remembers of this node.
            await Eventually.IsTrueAsync(() => cluster[1].Gateway.View.Local is [{ Leader.IsNone: false }], "it hears its leader");
            Assert.True(cluster[1].Gateway.View.Local is [{ IsRolledBack: false }]);
            await cluster.StopAsync(1);
        }

        bool Warns(string text) =>
            cluster[1].Gateway.View.Problems?.Any(warning => warning.Text.Contains(text, StringComparison.Ordinal)) == true;
    }

    /// <summary>
    /// Writes until another node remembers twenty records of this node's registers; heartbeats carry that. The image has few. A replica
    /// that lags stores several writes as one record.
    /// </summary>
    private static Task OthersKnowOfRegistersAsync(TestCluster cluster, int node) => Eventually.IsTrueAsync(
        async () =>
        {
            await cluster[node].Gateway.PutSurelyAsync("more", "3");
            return cluster.Running.Where(other => other != node)
                .SelectMany(other => new RollbackFiles(new FileDisk(cluster.OptionsOf(other).DataDir), default).ReadPromises().Values)
                .Any(promises => promises.Any(known => known.Member == TestCluster.Id(node) && known.Promise.Registers >= 20));
        },
        "another node knows how far its registers are");

    private static async Task RollBackAsync(TestCluster cluster, int node)
    {
        var data = cluster.OptionsOf(node).DataDir;
        await cluster.KillAsync(node);
        Directory.Move(data, data + ".forgotten");
        Directory.Move(data + ".image", data);
    }
}
