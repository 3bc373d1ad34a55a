using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Topology;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Protos;
using Flotilla.Wire.Rpc;
using Hello = Flotilla.Wire.Peers.Hello;
using PeerFrame = Flotilla.Wire.Peers.PeerFrame;

namespace Flotilla.Node.Tests;

/// <summary>
/// The end of an upgrade, and which processes can't join afterwards. Flotilla.Cluster.Tests runs nodes of two releases together.
/// </summary>
public sealed class UpgradeTests
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan BetweenWords = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan AtOnce = TimeSpan.FromMilliseconds(1);

    [Fact]
    [Trait("Hazard", "70")]
    public async Task An_upgrade_is_finished_once_every_process_reads_the_new_formats_and_then_earlier_releases_are_refused()
    {
        await using var cluster = await TestCluster.StartAsync(
            3, change: static options => options with { Ring = Ring.First });
        await using var earlier = await DialAsync(cluster, "old-router", isRouter: true);
        Assert.True(await earlier.WaitToReadAsync(TestContext.Current.CancellationToken));
        using var gone = new CancellationTokenSource();
        var talking = TalkAsync(cluster, earlier, gone.Token);
        await Eventually.IsTrueAsync(
            () => cluster[0].Gateway.View.Upgrade is { InTheWay: [var only] }
                && only.StartsWith("router old-router runs release 1.0.0", StringComparison.Ordinal),
            "it is seen to be in the way");
        var refused = await cluster[0].Changes.FinishUpgradeAsync(AtOnce);
        Assert.Equal(ChangeCode.Refused, refused.Code);
        Assert.Contains("router old-router runs release 1.0.0", refused.Detail, StringComparison.Ordinal);

        await cluster.StopAsync(2);
        await gone.CancelAsync();
        await talking;
        await earlier.DisposeAsync();
        await Eventually.IsTrueAsync(
            () =>
                cluster[0].Gateway.View.Upgrade is { InTheWay: [var only] } && only.StartsWith("node n3 is down", StringComparison.Ordinal),
            "so is a member that is down");
        Assert.Equal(ChangeCode.Refused, (await cluster[0].Changes.FinishUpgradeAsync(AtOnce)).Code);
        await cluster.StartNodeAsync(2);
        await Eventually.IsTrueAsync(
            () => cluster.Running.All(i => cluster[i].Gateway.View.Upgrade is { InTheWay: [] }), "nobody is in the way");

        Assert.Equal(ChangeCode.Done, (await cluster[1].Changes.FinishUpgradeAsync(Patience)).Code);
        Assert.Equal(ChangeCode.Done, (await cluster[2].Changes.FinishUpgradeAsync(Patience)).Code);
        await Eventually.IsTrueAsync(
            () => cluster[1].Gateway.View.Shards.All(static shard => shard.Level == FormatLevel.Newest), "n2 knows the level");

        // A new shard begins at the first level, and then follows the others.
        Assert.Equal(ChangeCode.Done, (await cluster[0].Changes.AddShardAsync(new ShardId(4), null)).Code);
        await Eventually.IsTrueAsync(
            () => cluster[0].Gateway.View is { Upgrade.IsFinished: true, Shards.Count: 4 }, "every shard is at the new level");

        await using var late = await DialAsync(cluster, "old", isRouter: false);
        Assert.False(await late.WaitToReadAsync(TestContext.Current.CancellationToken));
        Assert.Contains(
            $"node old runs release 1.0.0, which reads format levels up to 1; the cluster is at level {FormatLevel.Newest}",
            late.Status.Message, StringComparison.Ordinal);
        using var channel = new RpcChannel(cluster[0].Rpc);
        var ask = JoinCodec.ToProto(new JoinAsk(PeerFrame.ProtocolVersion, new NodeId("n9"), new Incarnation(5))
        {
            Release = Release.BeforeLevels,
        });
        var told = await Assert.ThrowsAsync<RpcException>(() =>
            channel.UnaryAsync(JoinCodec.Path, ask, JoinReply.Parser, Patience, TestContext.Current.CancellationToken));
        Assert.Contains("node n9 runs release 1.0.0", told.Status.Message, StringComparison.Ordinal);

        // The format of the data directory tells the level to releases that know nothing of levels.
        await Eventually.IsTrueAsync(() => cluster.Log.Lines.Count(static line => line.Id.Id == 2208) == 3, "every node keeps the level");
        Assert.StartsWith(
            $"{{\"format\":3,\"formatLevel\":{FormatLevel.Newest},",
            await File.ReadAllTextAsync(
                Path.Combine(cluster.OptionsOf(0).DataDir, "identity.json"), TestContext.Current.CancellationToken),
            StringComparison.Ordinal);
        await cluster.StopAsync(0);
        await cluster.StartNodeAsync(0);
        await cluster[0].Gateway.PutSurelyAsync("k", "v");
    }

    /// <summary>Keeps sending: a silent peer soon counts as down.</summary>
    private static async Task TalkAsync(TestCluster cluster, RpcDuplex stream, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            stream.Write(PeerCodec.ToProto(new PeerFrame { ClusterId = cluster[0].Gateway.View.ClusterId }));
            await stream.FlushAsync(TestContext.Current.CancellationToken);
            await Task.Delay(BetweenWords, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Sends Hello as a release without format levels does.</summary>
    private static async Task<RpcDuplex> DialAsync(TestCluster cluster, string name, bool isRouter)
    {
        var clusterId = cluster[0].Gateway.View.ClusterId;
        var stream = await new RpcChannel(cluster[0].Rpc).OpenDuplexAsync(
            PeerCodec.StreamPath, TimeSpan.FromSeconds(5), TestContext.Current.CancellationToken);
        stream.Write(PeerCodec.ToProto(new PeerFrame
        {
            ClusterId = clusterId,
            Hello = new Hello(
                PeerFrame.ProtocolVersion, new NodeId(name), isRouter ? default : new Incarnation(1), 1, clusterId, null, null,
                isRouter)
            {
                Release = Release.BeforeLevels,
            },
        }));
        await stream.FlushAsync(TestContext.Current.CancellationToken);
        return stream;
    }
}
