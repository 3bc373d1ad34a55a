using System.Text;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;

namespace Flotilla.Node.Tests;

/// <summary>
/// The end of an upgrade, and which processes can't join afterwards. Flotilla.Cluster.Tests runs nodes of two releases together.
/// </summary>
public sealed class UpgradeTests
{
    [SimulatedFact(Seeds = "1"), Trait("Hazard", "70")]
    public async Task An_upgrade_is_finished_once_every_process_reads_the_new_formats_and_then_earlier_releases_are_refused()
    {
        var cluster = await SimulatedCluster.StartAsync(3, change: static options => options with { Ring = Ring.First });
        var node = cluster[0];
        await cluster.AllSeeAsync(1, static status => status.Upgrade is { Level: FormatLevel.Oldest }, "it is converted");
        var ancient = await PeerStream.OpenAsync(node, "old", isRouter: false, static hello => hello with { Release = new("1.9.0", 1, 9) });
        Assert.Contains("reads format levels up to 9; the cluster is at level 10", ancient.Refusal, StringComparison.Ordinal);
        var earlier = await PeerStream.OpenAsync(node, "old-router", isRouter: true, OfPreviousRelease);
        await IsInTheWayAsync("router old-router runs release 1.10.0");
        await earlier.CloseAsync();
        await cluster[2].StopAsync();
        await IsInTheWayAsync("node n3 is down");
        await cluster[2].StartAsync();
        await cluster.AllSeeAsync(0.1, static status => status.Upgrade is { InTheWay: [] }, "nobody is in the way");

        await cluster[1].Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();
        Assert.All(cluster[1].Gateway.Status.Shards, static shard => Assert.Equal(FormatLevel.Newest, shard.Level));
        await cluster[2].Changes.FinishUpgradeAsync(ChangeTimeout).IsDoneAsync();

        // A new shard begins at the first level, and then follows the others.
        Assert.Equal(ChangeCode.Done, (await node.Changes.AddShardAsync(new ShardId(4), null)).Code);
        await cluster.AllSeeAsync(4, static status => status is { Upgrade.IsFinished: true, Shards.Count: 4 }, "all shards have the level");

        Assert.Contains(
            $"node old runs release 1.10.0, which reads format levels up to 10; the cluster is at level {FormatLevel.Newest}",
            (await PeerStream.OpenAsync(node, "old", isRouter: false, OfPreviousRelease)).Refusal, StringComparison.Ordinal);
        using var channel = new RpcChannel(node.Rpc);
        var request =
            new JoinRequestMessage(PeerFrame.ProtocolVersion, new NodeId("n9"), new Incarnation(5)) { Release = Steps.PreviousRelease };
        var reported = await Assert.ThrowsAsync<RpcException>(
            () => channel.UnaryAsync(JoinCodec.Path, JoinCodec.ToProto(request), Wire.Protos.JoinReply.Parser));
        Assert.Contains("node n9 runs release 1.10.0", reported.Status.Message, StringComparison.Ordinal);

        // The format of the data directory tells the level to releases that know nothing of levels.
        await Claim.WithinAsync(1.25, () => cluster.Log.Count(2208) == 3, "every node keeps the level");
        var identity = Encoding.UTF8.GetString(node.Host.Disk.Content("identity.json"));
        Assert.StartsWith($"{{\"format\":3,\"formatLevel\":{FormatLevel.Newest},", identity, StringComparison.Ordinal);
        await node.StopAsync();
        await node.StartAsync();
        await node.Gateway.WriteAsync("k", "v");

        static Hello OfPreviousRelease(Hello hello) => hello with { Release = Steps.PreviousRelease };

        async Task IsInTheWayAsync(string who)
        {
            await Claim.PassAsync(0.002); // The news crosses the network.
            Assert.StartsWith(who, Assert.Single(node.Gateway.Status.Upgrade!.InTheWay), StringComparison.Ordinal);
            await node.Changes.FinishUpgradeAsync(TimeSpan.FromMilliseconds(1)).EndsAsync(ChangeCode.Refused, who);
        }
    }
}
