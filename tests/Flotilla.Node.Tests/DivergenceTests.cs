using Flotilla.Node.Tests.Clusters;
using Flotilla.Node.Tests.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>The steps of the manual for replicas that differ. n2 was rolled back while n1, the only witness, was down.</summary>
[Trait("Hazard", "17")]
public sealed class DivergenceTests
{
    private static readonly ShardId Shard = new(1);
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(3);

    [SimulatedFact, Slow]
    public async Task A_shard_that_is_added_later_is_equal_at_the_replicas_that_join_it()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.AddShardAsync(new ShardId(2), address: null)).Code);

        // A group becomes quiet only after its replicas were compared and found equal.
        await Claim.WithinAsync(
            8,
            () => cluster.Nodes().All(static node => node.Gateway.Status.Local
                .Any(static replica => replica is { Shard.Value: 2, IsQuiet: true, Voters.Count: 3, Slots: > 0, Divergence: null })),
            "it has three voters and slots, and rests");
    }

    [SimulatedFact]
    public async Task If_the_witness_also_proves_the_rollback_the_majority_is_kept_by_accepting_it()
    {
        var cluster = await DivergeAsync(lost: 40, onTop: 1);
        await Claim.WithinAsync(1.5, () => cluster.Nodes().Any(static node => node.Warns("replicas differ")), "it is found");
        await cluster[1].StopAsync();
        cluster.Change(1, static options => options with { AcceptRollback = true });
        await cluster[1].StartAsync();
        await RemoveWitnessAsync(cluster);
        await cluster[2].Gateway.WriteAsync("next", "v");
        Assert.Equal("of the majority", await cluster[1].Gateway.ReadAsync("k"));
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(true), InlineData(false)]
    public async Task An_operator_is_told_exports_both_sides_and_keeps_either(bool keepsMajority)
    {
        // n2 gets past the term and index that n1 remembers of it, so n1 cannot prove the rollback.
        var cluster = await DivergeAsync(lost: 1, onTop: 10);
        await Claim.WithinAsync(
            1.5,
            () => cluster.Nodes().All(static node => node.Warns("Shard 1 takes no writes, since its replicas differ"))
                && cluster[1].Warns("the data on n1 differ from those on n2 and n3") && cluster.Log.Has(2610, "replicas differ"),
            "all nodes name the problem");
        var refused = await cluster[0].Gateway.PutAsync("k", "later");
        Assert.NotEqual(ResultCode.Ok, refused.Result.Code);
        Assert.Contains("the replicas of shard 1 differ", refused.Detail, StringComparison.Ordinal);
        Assert.Equal(("of the witness", "of the majority"), (await ExportAsync(cluster, 0), await ExportAsync(cluster, 2)));

        if (keepsMajority)
        {
            await RemoveWitnessAsync(cluster);
        }
        else
        {
            await Task.WhenAll(cluster[1].StopAsync(), cluster[2].StopAsync());
            await Claim.WithinAsync(0.01, () => cluster[0].Replica().Leader.IsNone, "n1 knows that it has no leader");
            var recovered = await cluster[0].Changes.RecoverAsync(Shard, confirmed: true, Timeout);
            Assert.Equal((ChangeCode.Done, null), (recovered.Code, recovered.Detail));
            Assert.Single(cluster[0].Replica().Voters);
            await Task.WhenAll(cluster[1].StartAsync(), cluster[2].StartAsync());
        }

        await cluster[0].Gateway.WriteAsync("next", "v");
        Assert.Equal(keepsMajority ? "of the majority" : "of the witness", await cluster[0].Gateway.ReadAsync("k"));
        await Claim.WithinAsync(5, () => !cluster.Nodes().Any(static node => node.Warns("replicas differ")), "the problem is gone");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_key_that_expires_while_the_replicas_differ_does_not_stay_in_a_client_side_cache()
    {
        var cluster = await DivergeAsync(lost: 1, onTop: 10, Command.Put("session"u8.ToArray(), "valid"u8.ToArray(), ttlMs: 30_000));
        await Claim.WithinAsync(1.5, () => cluster[1].Warns("replicas differ"), "it is found");
        using var client = await cluster.TrackAsync(1);
        var leftMs = long.Parse((await client.ExchangeAsync("PTTL session"))[1..], provider: null);
        Assert.Equal("!session", await client.InvalidatedAsync(seconds: (leftMs / 1000.0) + 3));
    }

    private static async Task RemoveWitnessAsync(SimulatedCluster cluster)
    {
        var removed = await cluster[1].Changes.RemoveNodeAsync(SimulatedCluster.Id(0), ShardChoice.All, Timeout);
        Assert.Equal((ChangeCode.Done, null), (removed.Code, removed.Detail));
    }

    private static async Task<SimulatedCluster> DivergeAsync(int lost, int onTop, Command? sharedWrite = null)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.WriteAsync("k", "old");
        if (sharedWrite is { } write)
        {
            Assert.Equal(ResultCode.Ok, (await cluster[0].Gateway.ExecuteAsync(write, CallOptions.Default)).Result.Code);
        }

        await Claim.WithinAsync(2, () => cluster.Nodes().All(static node => node.Replica().IsQuiet), "all have the write");
        await cluster[2].StopAsync();
        await cluster[1].StopAsync();
        var image = cluster[1].Host.Disk.Copy();
        await cluster[1].StartAsync();
        for (var i = 0; i < lost; i++)
        {
            await cluster[0].Gateway.WriteAsync("k", "of the witness");
        }

        // A disk knows that a write is committed when it stores the next one.
        await cluster[0].Gateway.WriteAsync("other", "v");
        await cluster[1].KillAsync();
        await cluster[0].StopAsync();
        cluster[1].Host.Disk = image;
        await Task.WhenAll(cluster[1].StartAsync(), cluster[2].StartAsync());
        for (var i = 0; i < onTop; i++)
        {
            await cluster[1].Gateway.WriteAsync("k", "of the majority");
            var moved = await cluster[1].Changes.TransferAsync(Shard, SimulatedCluster.Id(3 - cluster.LeaderOf(Shard)), Timeout);
            Assert.Equal(ChangeCode.Done, moved.Code);
        }

        await cluster[0].StartAsync();
        return cluster;
    }

    private static async Task<string> ExportAsync(SimulatedCluster cluster, int node)
    {
        using var http = cluster.HttpTo(node);
        var snapshotId = (await http.CreateSnapshotAsync()).View;
        var side = await SideAsync(http, "/backup?shard=1");
        Assert.Equal(side, await SideAsync(http, $"/backup?shard=1&view={snapshotId}"));
        await http.DeleteAsync($"/backup?view={snapshotId}");
        return side;
    }

    private static async Task<string> SideAsync(HttpClient http, string path)
    {
        using var backup = await http.GetAsync(path);
        var bytes = await backup.Content.ReadAsByteArrayAsync();
        return Assert.Single(["of the witness", "of the majority"], value => bytes.AsSpan().IndexOf(GatewayText.Bytes(value).Span) >= 0);
    }
}
