using System.Net;
using Flotilla.Node.Operations.Joining;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Storage.Identity;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Node.Tests.OldData;

/// <summary>Data below the oldest format level that this release serves is converted at the start, through Raft.</summary>
[Trait("Hazard", "70")]
public sealed class ConversionTests
{
    private const int SnapshotReceived = 2304;
    private const int ShardIsConverted = 2218;
    private const int KeysMoveToDatabases = 2219;

    [SimulatedTheory(Seeds = "1")]
    [InlineData("level-1"), InlineData("level-5"), InlineData("level-7"), InlineData("level-8"), InlineData("level-9")]
    public async Task A_majority_converts_although_its_second_node_needs_a_snapshot_first(string name)
    {
        var cluster = await RecordedCluster.LoadAsync(name);
        await cluster.InTurnAsync(static node => node.StartAsync(), 0, 2);
        await cluster.IsConvertedAsync(2);
        Assert.Equal(2, cluster.Log.Count(SnapshotReceived));
        Assert.Equal(2, cluster.Log.Count(ShardIsConverted));
        Assert.Equal(name is "level-8" or "level-9" ? 0 : 1, cluster.Log.Count(KeysMoveToDatabases));
        await cluster[2].HasOldDataAsync(name);
        await cluster[2].Gateway.WriteAsync("new", "v");

        // The next level still needs every node, and an operator.
        await cluster[0].Changes.FinishUpgradeAsync(TimeSpan.FromMilliseconds(1)).EndsAsync(ChangeCode.Refused, "node n2 is down");
        await cluster[2].StopAsync();
        await cluster.InTurnAsync(static node => node.StartAsync(), 1, 2);
        Assert.All(cluster.Nodes(), static node => Assert.True(node.Gateway.Status.IsBetweenConversionAndFinish));
        await cluster.AreConnectedAsync();
        await cluster[0].Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();
        await cluster.AllSeeAsync(1, static status => !status.IsBetweenConversionAndFinish, "the upgrade is finished");
        await cluster[0].KillAsync(losesPower: true);
        await cluster[1].HasOldDataAsync(name);

        // The loss of power may have undone the deletion of a snapshot file. The next start deletes it again.
        await cluster[0].StartAsync();
        await cluster[0].HasOldDataAsync(name);
        Assert.All(Enumerable.Range(0, 3), node => Assert.Empty(cluster[node].SnapshotFiles()));
    }

    [SimulatedTheory(Seeds = "1"), InlineData("level-7-sync", "sync"), InlineData("level-7-quorum", "quorum")]
    public async Task A_majority_converts_a_shard_of_another_mode_and_keeps_that_mode(string name, string mode)
    {
        var cluster = await RecordedCluster.LoadAsync(name);
        await cluster.InTurnAsync(static node => node.StartAsync(), 0, 2);
        await cluster.IsConvertedAsync(2);
        await cluster[1].StartAsync();
        await cluster[2].HasOldDataAsync(name);
        Assert.All(cluster[0].Gateway.Status.Shards, shard => Assert.Equal(mode, shard.Mode));
    }

    [SimulatedTheory(Seeds = "1"), InlineData(false), InlineData(true)]
    public async Task In_mode_async_requests_wait_for_the_last_voter_unless_an_operator_gives_it_up(bool givesUp)
    {
        var cluster = await RecordedCluster.LoadAsync("level-7-async");
        await cluster.InTurnAsync(static node => node.StartAsync(), 0, 1);
        await Claim.PassAsync(3);
        var briefly = CallOptions.Default with { TimeoutMs = 300 };
        Assert.Equal(ResultCode.NoQuorum, (await cluster[0].Gateway.PutAsync("k0", "too early", briefly)).Result.Code);
        var (code, readiness) = await cluster[0].HttpGetAsync("/readyz");
        Assert.Equal(HttpStatusCode.ServiceUnavailable, code);
        Assert.Contains("converted to format level 10. That needs all voters", readiness, StringComparison.Ordinal);
        var status = (await cluster[0].HttpGetAsync("/status")).Text;
        Assert.Contains("\"kind\":\"converting\"", status, StringComparison.Ordinal);
        Assert.Contains("mode raft --force", status, StringComparison.Ordinal);

        await (givesUp ? cluster[0].SwitchAsync(ShardMode.Raft, seconds: 5, force: true) : cluster[2].StartAsync());
        await cluster.IsConvertedAsync(3);
        await cluster[1].HasOldDataAsync("level-7-async");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_alone_serves_not_even_a_stale_read()
    {
        var node = (await RecordedCluster.LoadAsync("level-9"))[0];
        await node.StartAsync();
        await Claim.PassAsync(2);
        var stale = new CallOptions(Forward: true, Stale: true, TimeoutMs: 300);
        Assert.Equal(ResultCode.NoQuorum, (await node.Gateway.GetAsync(GatewayText.Bytes("k0"), stale)).Result.Code);
        Assert.Contains("That needs a majority", (await node.HttpGetAsync("/readyz")).Text, StringComparison.Ordinal);
    }

    [SimulatedTheory(Seeds = "1"), InlineData("level-1"), InlineData("level-9"), InlineData("level-7-quorum"), Trait("Hazard", "72")]
    public async Task A_recovery_converts_a_shard_without_a_majority_and_begins_new_versions(string name)
    {
        var cluster = await RecordedCluster.LoadAsync(name);
        var survivor = cluster[0];
        await survivor.StartAsync();
        await Claim.PassAsync(2);
        await survivor.Changes.RecoverAsync(new ShardId(1), confirmed: true, ChangeTimeout).IsDoneAsync();
        await survivor.Changes.RecoverAsync(new ShardId(2), confirmed: true, ChangeTimeout).IsDoneAsync();
        await cluster.IsConvertedAsync(2);
        await survivor.HasOldDataAsync(name);
        Assert.All(survivor.Replicas, static replica => Assert.False(replica.Renewal.IsNone));
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "8")]
    public async Task A_log_whose_time_is_ahead_of_the_clocks_is_corrected()
    {
        var cluster = await RecordedCluster.LoadAsync("level-9");
        var clockOffset = TimeSpan.FromDays(-2);
        Enumerable.Range(0, cluster.Count).ToList().ForEach(node => cluster[node].Host.ClockOffset = clockOffset);
        await cluster.StartAllAsync();
        await Claim.PassAsync(10);
        Assert.DoesNotContain(cluster.Nodes(), static node => node.Warns("The time of shard"));

        var expected = Machine.Current.GetUtcNow().Add(clockOffset).ToUnixTimeMilliseconds() + 60_000;
        var key = GatewayText.Bytes("brief");
        await cluster[0].Gateway.ExecuteAsync(Command.Put(key, key, ttlMs: 60_000), CallOptions.Default);
        Assert.InRange((await cluster[1].Gateway.GetAsync(key, CallOptions.Default)).Result.ExpiresAtMs - expected, -100, 100);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_converted_cluster_gets_new_nodes_and_shards()
    {
        var cluster = await RecordedCluster.LoadAsync("level-1");
        await cluster.StartAllAsync();
        await cluster.IsConvertedAsync(2);
        var added = await cluster.JoinThroughAsync(0);
        await cluster[0].AddAsync(added).IsDoneAsync();
        Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.AddShardAsync(new ShardId(3), null)).Code);
        await cluster.AllSeeAsync(8, static status => status.Shards is [_, _, { Ranges.Count: > 0 }], "the new shard has slots");
        await added.HasOldDataAsync("level-1");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_node_whose_peer_still_serves_at_an_old_level_exits_and_leaves_its_data_to_the_old_release()
    {
        var cluster = await RecordedCluster.LoadAsync("level-7");
        var disk = cluster[0].Host.Disk;
        var identity = IdentityFile.Read(disk);
        string[] files = [.. cluster[0].SnapshotFiles(), .. disk.Folder("wal").List().Select(static name => $"wal/{name}")];
        var contents = Array.ConvertAll(files, disk.Content);
        var oldCluster = JoinCodec.ToProto(JoinResponder.Describe(identity.Genesis, identity.Genesis.Members, level: 7));
        var services = new RpcServices().Unary<Proto.JoinRequest, Proto.JoinReply>(
            JoinCodec.Path, Proto.JoinRequest.Parser, (_, _) => new(oldCluster));
        await using var oldPeer = await cluster[2].Host.Start().Pool.Run(() => RpcListener.StartAsync(cluster[2].Rpc, services));

        var refusal = await Assert.ThrowsAsync<NodeFailedException>(cluster[0].StartAsync);
        Assert.Matches(@"^Node n3 .* level 7, .*Nothing was changed.*stop all nodes.*to 1\.10\.0.*upgrade finish", refusal.Message);
        Assert.Equal(7, IdentityFile.Read(disk).Level);
        Assert.Equal(contents, Array.ConvertAll(files, disk.Content));
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "25")]
    public async Task A_snapshot_damaged_in_its_middle_refuses_the_start_with_the_file_the_offset_and_the_next_command()
    {
        var node = (await RecordedCluster.LoadAsync("level-7"))[0];
        var file = node.SnapshotFiles()[0];
        var bytes = node.Host.Disk.Content(file);
        bytes[bytes.Length / 2] ^= 1;
        node.Host.Disk.SetContent(file, bytes);
        var refusal = await Assert.ThrowsAsync<NodeFailedException>(node.StartAsync);
        Assert.Matches($@"(?s)/data/{file}.*offset \d+: the block of \d+ bytes.*flotilla remove-node", refusal.Message);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "27")]
    public async Task A_missing_snapshot_refuses_the_start()
    {
        var node = (await RecordedCluster.LoadAsync("level-7"))[0];
        node.Host.Disk.Remove(node.SnapshotFiles()[0]);
        var refusal = await Assert.ThrowsAsync<NodeFailedException>(node.StartAsync);
        Assert.Contains("a file in the folder 'snapshots' is missing", refusal.Message, StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "16")]
    public async Task A_disk_without_space_for_the_import_refuses_the_start_and_keeps_the_snapshots()
    {
        var cluster = await RecordedCluster.LoadAsync("level-1");
        var node = cluster[0];
        node.Host.Disk.FreeBytes = 600;
        var refusal = await Assert.ThrowsAsync<NodeFailedException>(node.StartAsync);
        Assert.Contains("space", refusal.Message, StringComparison.Ordinal);
        Assert.Equal(2, node.SnapshotFiles().Length);

        node.Host.Disk.CapacityBytes = long.MaxValue;
        await cluster.InTurnAsync(static one => one.StartAsync(), 0, 2);
        await node.HasOldDataAsync("level-1");
    }
}
