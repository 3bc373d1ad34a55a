using Flotilla.Shards.Requests;
using Flotilla.Storage.Identity;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>Older copies of data directories are restored, as from a snapshot of a virtual machine.</summary>
[Trait("Hazard", "17")]
public sealed class RollbackTests
{
    private static readonly ShardId Shard = new(1);
    private static readonly CallOptions Stale = new(true, Stale: true, 0);

    public static MatrixTheoryData<int, bool, ShardMode> Orders =>
        new([0, 1, 2], [true, false], [ShardMode.Raft, ShardMode.Sync, ShardMode.Quorum, ShardMode.Async]);

    [SimulatedTheory, Slow, InlineData(ShardMode.Raft, true), InlineData(ShardMode.Raft, false), InlineData(ShardMode.Quorum, false)]
    public async Task A_node_that_was_rolled_back_is_replaced_by_itself_and_nothing_is_lost(ShardMode mode, bool leads)
    {
        var cluster = await StartAsync(mode);
        var node = cluster[(cluster.LeaderOf(Shard) + (leads ? 0 : 1)) % 3];
        await RollBackAsync(cluster, [node]);
        await node.StartAsync();
        Assert.IsType<NodeRebuildsException>(await node.Failed.Within(TimeSpan.FromSeconds(3)));
        Assert.True(cluster.Log.Has(2600, mode == ShardMode.Quorum ? "it had acknowledged register record" : "rolled back"));

        // The program restarts the node at once.
        await node.KillAsync();
        await node.StartAsync();
        await Claim.WithinAsync(
            5,
            () => node.Gateway.Status is { Local: [{ Admitted: true, Standing: Standing.Voter }], Problems: null or [] },
            "it votes again");
        var setAside = cluster.Log.Lines.SelectMany(static line => line.Text.Split(' ', ';'))
            .First(static word => word.StartsWith("/data/replaced-", StringComparison.Ordinal));
        Assert.NotEmpty(node.Host.Disk.Folder(setAside["/data/".Length..] + "/wal").List());
        Assert.Equal(("1", "new"), (await node.Gateway.ReadAsync("old"), await node.Gateway.ReadAsync("k")));
    }

    [SimulatedTheory(Seeds = "1"), Slow, MemberData(nameof(Orders))]
    public async Task A_witness_that_never_stops_is_heard_in_every_order_of_names_and_starts(int witness, bool isReversed, ShardMode mode)
    {
        var cluster = await StartAsync(mode);
        var others = await RollBackOthersAsync(cluster, witness);

        // By now the witness calls seldom, so the others must call it.
        await Claim.PassAsync(5 + cluster.World.Random.NextDouble());
        await Task.WhenAll((isReversed ? others.Reverse() : others).Select(static node => node.StartAsync()));
        await Task.WhenAll(NothingIsReadAsync(others), BothKnowAsync(0.1, others));
    }

    [SimulatedTheory, Slow, InlineData(0, ShardMode.Raft), InlineData(1, ShardMode.Quorum), InlineData(2, ShardMode.Async)]
    public async Task A_witness_that_is_slow_is_awaited(int witness, ShardMode mode)
    {
        var cluster = await StartAsync(mode);
        var others = await RollBackOthersAsync(cluster, witness);
        cluster[witness].Process.IsFrozen = true;
        await Task.WhenAll(others.Select(static node => node.StartAsync()));
        await NothingIsReadAsync(others);
        cluster[witness].Process.IsFrozen = false;
        await BothKnowAsync(1, others);
    }

    [SimulatedTheory, InlineData(0, 1), InlineData(1, 0)]
    public async Task A_witness_that_still_reads_its_log_is_awaited_and_the_others_are_not_ready(int first, int second)
    {
        var cluster = await StartAsync(ShardMode.Raft);
        var others = await RollBackOthersAsync(cluster, witness: 2);
        await cluster[2].StopAsync();

        // The first one finds nobody, and must check again when the second one appears.
        await cluster[first].StartAsync();
        await Claim.WithinAsync(0.1, () => cluster[first].Gateway.Status.Local is [{ AwaitedWitnesses: [] }], "both ports have refused");
        cluster[2].Host.DiskHangs = true;
        var start = cluster[2].StartAsync();
        await cluster[second].StartAsync();
        await NothingIsReadAsync(others);
        using var probe = await cluster.HttpTo(first).GetAsync("/readyz?verbose");
        var checks = await probe.Content.ReadAsStringAsync();
        Assert.Contains("[-]shard-1-checked failed: waiting for node n3 ", checks, StringComparison.Ordinal);
        cluster[2].Host.DiskHangs = false;
        await start;
        await BothKnowAsync(0.1, others);
    }

    [SimulatedFact]
    public async Task A_witness_that_reads_its_log_is_not_given_up_after_one_broken_connection()
    {
        var cluster = await StartAsync(ShardMode.Raft);
        var (others, witness, network) = (await RollBackOthersAsync(cluster, witness: 2), cluster[2], cluster.World.Network);
        await witness.StopAsync();
        witness.Host.DiskHangs = true;
        var start = witness.StartAsync();
        await Task.WhenAll(others.Select(static node => node.StartAsync()));
        await NothingIsReadAsync(others); // By now they call it only once a second.
        await Task.WhenAll(others.Select(async node =>
        {
            var sent = network.SentBytes[(node.Host, witness.Host)];
            network.Hold(node.Host, witness.Host);
            await Claim.WithinAsync(1.3, () => network.SentBytes[(node.Host, witness.Host)] > sent, "it calls again");
            network.Reset(node.Host, witness.Host);
            network.Heal(node.Host, witness.Host);
        }));
        await NothingIsReadAsync(others);
        witness.Host.DiskHangs = false;
        await start;
        await BothKnowAsync(0.1, others);
    }

    [SimulatedFact, Slow]
    public async Task Where_a_majority_was_rolled_back_nobody_goes_on_until_an_operator_accepts_it()
    {
        var cluster = await StartAsync(ShardMode.Raft);
        var others = await RollBackOthersAsync(cluster, witness: 2);
        await Task.WhenAll(others.Select(static node => node.StartAsync()));

        // A node checks once a second, and then tries for five seconds to have itself removed.
        await Claim.WithinAsync(6.5, () => others.All(AsksOperator) && cluster.LeaderOf(Shard) == -1, "both say what to do");
        await Claim.ThroughoutAsync(10, () => cluster.LeaderOf(Shard) == -1, "nobody leads");

        await cluster[0].KillAsync();
        cluster.Change(0, static options => options with { AcceptRollback = true });
        await cluster[0].StartAsync();
        Assert.Equal("new", await cluster[0].Gateway.ReadAsync("k"));
        Assert.IsType<NodeRebuildsException>(await cluster[1].Failed.Within(TimeSpan.FromSeconds(3)));
    }

    [SimulatedFact, Slow]
    public async Task In_async_an_operator_is_asked_and_asked_once()
    {
        var cluster = await StartAsync(ShardMode.Async);
        var node = cluster[1];
        await RollBackAsync(cluster, [node]);
        await node.StartAsync();
        await Claim.WithinAsync(2, () => AsksOperator(node), "it says what to do");
        await node.KillAsync();

        foreach (var accept in new[] { true, false })
        {
            node.Options = node.Options with { AcceptRollback = accept };
            await node.StartAsync();
            await Claim.WithinAsync(3, async () => await node.Gateway.ReadAsync("k", Stale) == "new", "it has what it had forgotten");
            await Claim.ThroughoutAsync(3, () => node.Gateway.Status.Local is [{ IsRolledBack: false }], "its leader does not accuse it");
            await node.StopAsync();
        }
    }

    private static async Task<SimulatedCluster> StartAsync(ShardMode mode)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: options => options with { Mode = mode });
        await cluster[0].Gateway.WriteAsync("old", "1");
        await cluster[0].Gateway.WriteAsync("k", "old");
        await Claim.PassAsync(1);
        return cluster;
    }

    private static async Task<WholeNode[]> RollBackOthersAsync(SimulatedCluster cluster, int witness)
    {
        var handedOver = await cluster[witness].Changes.TransferAsync(Shard, SimulatedCluster.Id(witness), TimeSpan.FromSeconds(1));
        Assert.Equal(ChangeCode.Done, handedOver.Code);
        WholeNode[] others = [.. cluster.Running.Where(node => node != witness).Select(node => cluster[node])];
        await RollBackAsync(cluster, others);
        return others;
    }

    /// <summary>Kills nodes, and puts back disks that lack writes which they have acknowledged to another node.</summary>
    private static async Task RollBackAsync(SimulatedCluster cluster, WholeNode[] nodes)
    {
        SimulatedDisk[] images = [.. nodes.Select(static node => node.Host.Disk.Copy())];
        for (var i = 0; i < 30; i++)
        {
            await nodes[0].Gateway.WriteAsync("k", "new");
            await Claim.PassAsync(0.01); // A replica that lags stores several writes as one record.
        }

        await Claim.WithinAsync(3, () => nodes.All(IsRemembered), "another node has stored more of them than the images hold");
        await Task.WhenAll(nodes.Select(static node => node.KillAsync()));
        foreach (var (node, image) in nodes.Zip(images))
        {
            node.Host.Disk = image;
        }

        bool IsRemembered(WholeNode node) => cluster.Running.Select(other => cluster[other]).Except(nodes)
            .SelectMany(static other => new RollbackFiles(other.Host.Disk, default).ReadPromises().Values.SelectMany(static known => known))
            .Any(known => known.Member == node.Options.NodeId && Math.Max(known.Promise.Registers, known.Promise.Index.Value) >= 20);
    }

    /// <summary>For longer than the wait for a silent voter and an election together.</summary>
    private static Task NothingIsReadAsync(WholeNode[] nodes) => Task.WhenAll(nodes.Select(static async node =>
    {
        for (var end = SimulatedWorld.Current.Now + TimeSpan.FromSeconds(3); SimulatedWorld.Current.Now < end; await Claim.PassAsync(0.01))
        {
            var options = new CallOptions(true, Stale: node.Options.Mode == ShardMode.Async, TimeoutMs: 500);
            var result = (await node.Gateway.GetAsync(GatewayText.Bytes("k"), options)).Result;

            // A stale read may be passed on to the witness.
            var value = result.Code is ResultCode.Ok or ResultCode.NotFound ? GatewayText.Text(result.Value) : null;
            Assert.True(value is null || (options.Stale && value == "new"), $"'{value}' was read");
        }
    }));

    private static Task BothKnowAsync(double seconds, WholeNode[] nodes) => Claim.WithinAsync(
        seconds, () => nodes.All(static node => node.Gateway.Status.Local is [{ IsRolledBack: true }]), "both know of their rollback");

    private static bool AsksOperator(WholeNode node) =>
        node.Gateway.Status.Problems?.Any(static problem => problem.Text.Contains("--accept-rollback", StringComparison.Ordinal)) == true;
}
