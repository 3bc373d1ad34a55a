using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Shards;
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

    /// <summary>Longer than the wait for a silent voter and an election together.</summary>
    private static readonly TimeSpan TimeToElect = TimeSpan.FromSeconds(1);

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

    [Theory]
    [InlineData(0, 1, 2, ShardMode.Raft), InlineData(0, 2, 1, ShardMode.Quorum), InlineData(1, 0, 2, ShardMode.Async)]
    [InlineData(1, 2, 0, ShardMode.Raft), InlineData(2, 0, 1, ShardMode.Raft), InlineData(2, 1, 0, ShardMode.Sync)]
    public async Task A_witness_that_never_stops_is_heard_in_every_order_of_names_and_starts_although_it_is_slow(
        int witness, int first, int second, ShardMode mode)
    {
        await using var links = new CuttableLinks();
        await using var cluster = await TestCluster.StartAsync(
            3, shards: 1, change: options => links.Through(options) with { Mode = mode, SpreadsLeaders = false });
        await RollBackOthersAsync(cluster, witness, mode);
        var thaw = new TaskCompletionSource();
        links.Freeze(TestCluster.Id(witness), thaw.Task);
        await cluster.StartNodeAsync(first);
        await cluster.StartNodeAsync(second);
        await NothingIsReadAsync(cluster, first, second);
        thaw.SetResult();
        await BothKnowAsync(cluster, first, second);
    }

    [Theory, InlineData(0, 1), InlineData(1, 0)]
    public async Task A_witness_that_still_reads_its_log_is_awaited_and_the_others_are_not_ready(int first, int second)
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await RollBackOthersAsync(cluster, witness: 2, ShardMode.Raft);
        await cluster.StopAsync(2);

        // The first one finds nobody, and must look again when the second one appears.
        await cluster.StartNodeAsync(first);
        await Eventually.IsTrueAsync(() => cluster[first].Gateway.View.Local is [{ AwaitedWitnesses: [] }], "both ports have refused");
        var finishStart = await cluster.BeginStartAsync(2);
        await cluster.StartNodeAsync(second);
        await NothingIsReadAsync(cluster, first, second);
        using var http = new HttpClient();
        await Eventually.IsTrueAsync(
            async () =>
            {
                using var answer = await http.GetAsync($"http://{cluster[first].Http}/readyz?verbose");
                var report = await answer.Content.ReadAsStringAsync();
                return report.Contains("[-]shard-1-checked failed: waiting for node n3 ", StringComparison.Ordinal);
            },
            "the probe names the witness");
        await finishStart();
        await BothKnowAsync(cluster, first, second);
    }

    [Fact]
    public async Task Where_a_majority_was_rolled_back_nobody_goes_on_until_an_operator_accepts_it()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await RollBackOthersAsync(cluster, witness: 2, ShardMode.Raft);
        await cluster.StartNodeAsync(0);
        await cluster.StartNodeAsync(1);
        await Eventually.IsTrueAsync(
            () => new[] { 0, 1 }.All(i =>
                cluster[i].Gateway.View.Problems?.Any(static w => w.Text.Contains("--accept-rollback", StringComparison.Ordinal)) == true),
            "both say what to do");
        await Eventually.IsTrueAsync(() => cluster.LeaderOf(Shard) == -1, "nobody leads");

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

    /// <summary>Kills the two other nodes, and puts back disks that lack a write which they have acknowledged to the witness.</summary>
    private static async Task RollBackOthersAsync(TestCluster cluster, int witness, ShardMode mode)
    {
        int[] others = [.. cluster.Running.Where(node => node != witness)];
        await cluster[witness].Gateway.PutSurelyAsync("k", "old");
        await Eventually.IsTrueAsync(
            () => others.All(node => cluster[node].Gateway.View.Local is [{ LastApplied.Value: > 0 }]), "both have begun");
        foreach (var node in others)
        {
            TestCluster.CopyDirectory(cluster.OptionsOf(node).DataDir, cluster.OptionsOf(node).DataDir + ".image");
        }

        await Eventually.IsTrueAsync(
            async () =>
            {
                await cluster[witness].Changes.TransferAsync(Shard, TestCluster.Id(witness), TimeSpan.FromSeconds(2));
                for (var i = 0; i < 10; i++)
                {
                    await cluster[witness].Gateway.PutSurelyAsync("k", "new");
                }

                return others.All(node => mode is ShardMode.Quorum or ShardMode.Async
                    ? PromiseOf(node).Registers >= 20
                    : PromiseOf(node).Index.Value >= 20);
            },
            "the witness remembers more than the images hold");
        foreach (var node in others)
        {
            await RollBackAsync(cluster, node);
        }

        Promise PromiseOf(int node) => new RollbackFiles(new FileDisk(cluster.OptionsOf(witness).DataDir), default).ReadPromises().Values
            .SelectMany(static known => known).FirstOrDefault(known => known.Member == TestCluster.Id(node)).Promise;
    }

    private static async Task NothingIsReadAsync(TestCluster cluster, params int[] nodes)
    {
        await Task.Delay(TimeToElect, TestContext.Current.CancellationToken);
        var options = new CallOptions(true, Stale: cluster.OptionsOf(nodes[0]).Mode == ShardMode.Async, TimeoutMs: 500);
        var answers = await Task.WhenAll(nodes.Select(node => cluster[node].Gateway.GetAsync(GatewayText.Bytes("k"), options).AsTask()));
        Assert.All(answers, static answer => Assert.False(answer.Result.Code is ResultCode.Ok or ResultCode.NotFound));
    }

    private static Task BothKnowAsync(TestCluster cluster, params int[] nodes) => Eventually.IsTrueAsync(
        () => nodes.All(node => cluster[node].Gateway.View.Local is [{ IsRolledBack: true }]), "both know that they were rolled back");

    private static async Task RollBackAsync(TestCluster cluster, int node)
    {
        var data = cluster.OptionsOf(node).DataDir;
        await cluster.KillAsync(node);
        Directory.Move(data, data + ".forgotten");
        Directory.Move(data + ".image", data);
    }
}
