using Flotilla.Contracts;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Server;
using Flotilla.Shards;
using Flotilla.Shards.Epochs;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>Shards in a register mode on real nodes, used through any gateway.</summary>
public sealed class RegisterModeTests
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(60);

    [Fact, Trait("Hazard", "34")]
    public async Task In_quorum_no_write_fails_when_one_of_three_dies_wherever_it_comes_in()
    {
        await using var cluster = await TestCluster.StartAsync(
            4, shards: 2, change: static options => options with { Mode = ShardMode.Quorum });
        await using var router = await RouterAsync(cluster);
        var outsider = Enumerable.Range(0, 4).Single(i => !cluster[0].Gateway.View.Shards[0].Voters.Contains(TestCluster.Id(i)));
        var victim = Enumerable.Range(0, 4).First(i => i != outsider);
        IGateway[] gateways = [.. cluster.Running.Where(i => i != victim).Select(i => cluster[i].Gateway), router.Gateway];
        await OpenAsync(cluster, [.. gateways]);
        await using var writers = new Writers(gateways);
        await writers.MoreAsync(500);
        await cluster.KillAsync(victim);
        await writers.MoreAsync(1000);
        Assert.True(writers.Failures.Count == 0, string.Join('\n', writers.Failures.Take(5)));
        await writers.CheckAsync(router.Gateway);
        var read = await router.Gateway.GetAsync(Bytes("w0/1"), CallOptions.Default);
        Assert.Equal((ResultCode.Ok, ShardMode.Quorum, false), (read.Result.Code, read.Mode!.Value, read.IsStale));
        var refused = await router.Gateway.ExecuteAsync(Command.Increment(Bytes("n"), 1), CallOptions.Default);
        Assert.Equal(ResultCode.UnsupportedInMode, refused.Result.Code);
    }

    [Theory, Trait("Hazard", "34")]
    [InlineData(ShardMode.Raft)]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    public async Task A_key_that_a_client_asked_for_makes_its_attempts_one_write_though_the_node_dies_that_it_asked(ShardMode mode)
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1, change: options => options with { Mode = mode });
        IGateway[] gateways = [cluster[0].Gateway, cluster[1].Gateway, cluster[2].Gateway];
        await Eventually.IsTrueAsync(
            () => gateways.All(g => mode == ShardMode.Raft || g.View.Shards.All(static shard => shard.IsOpen)), "the shard is open");
        var put = Command.Put(Bytes("k"), Bytes("1"));
        var issued = await gateways[0].ExecuteAsync(put with { WriteIdentity = new WriteIdentity.NameWanted() }, CallOptions.Default);
        Assert.Equal((ResultCode.Ok, (string?)null), (issued.Result.Code, await gateways[1].ReadAsync("k")));
        var once = new WriteIdentity.ByKey(issued.Result.Value);
        var first = await gateways[0].ExecuteAsync(put with { WriteIdentity = once }, CallOptions.Default);
        Assert.Equal(ResultCode.Ok, first.Result.Code);
        await gateways[0].PutSurelyAsync("k", "2");
        await Eventually.IsTrueAsync(
            async () => await gateways[1].ReadAsync("k") == "2" && await gateways[2].ReadAsync("k") == "2",
            "the later write has come to the others");

        await cluster.KillAsync(0);
        var again = await gateways[1].ExecuteAsync(put with { WriteIdentity = once }, CallOptions.Default with { IsRetry = true });
        Assert.Equal((ResultCode.Ok, first.Result.Version), (again.Result.Code, again.Result.Version));
        Assert.Equal("2", await gateways[2].ReadAsync("k"));
        Assert.Equal(
            ResultCode.KeyReused,
            (await gateways[1].ExecuteAsync(
                Command.Put(Bytes("k"), Bytes("other")) with { WriteIdentity = once }, CallOptions.Default)).Result.Code);

        if (mode != ShardMode.Raft)
        {
            // The write is ordered by when its key was issued. A minute later the key has expired, unless the write was executed before.
            var parts = Text(issued.Result.Value).Split(':');
            parts[3] = (long.Parse(parts[3], System.Globalization.CultureInfo.InvariantCulture) - 120_000)
                .ToString(System.Globalization.CultureInfo.InvariantCulture);
            var old = put with { WriteIdentity = new WriteIdentity.ByKey(Bytes(string.Join(':', parts))) };
            var tooLate = await gateways[1].ExecuteAsync(old, CallOptions.Default);
            Assert.Equal(ResultCode.KeyExpired, tooLate.Result.Code);
            Assert.Contains("issued more than a minute ago", tooLate.Detail, StringComparison.Ordinal);
            Assert.Equal(
                first.Result.Version, (await gateways[1].ExecuteAsync(old, CallOptions.Default with { IsRetry = true })).Result.Version);
        }

        if (mode == ShardMode.Quorum)
        {
            Assert.Equal(
                Wire.Peers.ChangeCode.Done,
                (await cluster[1].Changes.SetModeAsync(ShardMode.Raft, shards: null, force: false, Patience)).Code);
            var late = await gateways[1].ExecuteAsync(put with { WriteIdentity = once }, CallOptions.Default);
            Assert.Equal((ResultCode.KeyExpired, "2"), (late.Result.Code, await gateways[2].ReadAsync("k")));
        }
    }

    [Fact, Trait("Hazard", "52")]
    public async Task While_modes_change_under_way_no_call_fails_and_nothing_is_lost()
    {
        await using var cluster = await TestCluster.StartAsync(3, shards: 1);
        await using var router = await RouterAsync(cluster);
        IGateway[] gateways = [cluster[0].Gateway, cluster[1].Gateway, cluster[2].Gateway, router.Gateway];
        await using var writers = new Writers(gateways);
        foreach (var mode in new[]
        {
            ShardMode.Quorum, ShardMode.Raft, ShardMode.Quorum, ShardMode.Chain, ShardMode.Quorum, ShardMode.Sync,
        })
        {
            await writers.MoreAsync(200);
            var switched = await cluster[1].Changes.SetModeAsync(mode, shards: null, force: false, Patience);
            Assert.Equal((Wire.Peers.ChangeCode.Done, (string?)null), (switched.Code, switched.Detail));
            if (mode != ShardMode.Quorum)
            {
                // The switch is done, so all gateways know the new mode.
                var counted = await Task.WhenAll(gateways.Select(
                    static gateway => gateway.ExecuteAsync(Command.Increment(Bytes("n"), 1), CallOptions.Default).AsTask()));
                Assert.DoesNotContain(ResultCode.UnsupportedInMode, counted.Select(static answer => answer.Result.Code));
            }
        }

        await writers.MoreAsync(200);
        Assert.True(writers.Failures.Count == 0, string.Join('\n', writers.Failures.Take(5)));
        await writers.CheckAsync(router.Gateway);
    }

    [Fact]
    public async Task In_async_each_node_answers_by_itself_and_says_that_it_is_stale()
    {
        await using var cluster = await TestCluster.StartAsync(
            3, shards: 1, change: static options => options with { Mode = ShardMode.Async, RequestTimeout = TimeSpan.FromSeconds(20) });
        await OpenAsync(cluster, cluster[0].Gateway, cluster[1].Gateway, cluster[2].Gateway);
        await cluster[0].Gateway.PutSurelyAsync("k", "1");
        await Eventually.IsTrueAsync(async () => await cluster[2].Gateway.ReadAsync("k") == "1", "it has come to another replica");
        await cluster.KillAsync(0);
        await cluster.KillAsync(1);
        Assert.Equal(ResultCode.Ok, (await cluster[2].Gateway.PutAsync("k", "2")).Result.Code);
        var read = await cluster[2].Gateway.GetAsync(Bytes("k"), CallOptions.Default);
        Assert.Equal(
            (ResultCode.Ok, "2", ShardMode.Async, true), (read.Result.Code, Text(read.Result.Value), read.Mode!.Value, read.IsStale));

        // A strictly linearizable read is refused, as this mode can't serve it.
        var strict = CallOptions.Default with { MustBeLinearizable = true };
        Assert.Equal(ResultCode.UnsupportedInMode, (await cluster[2].Gateway.GetAsync(Bytes("k"), strict)).Result.Code);
        Assert.Equal(
            (ResultCode.UnsupportedInMode, 0),
            await cluster[2].Gateway.ScanAsync(new ScanRequest(default, default, 10, 1000), strict) is var page
                ? (page.Code, page.Records.Count)
                : default);
    }

    [Fact]
    public async Task A_dead_node_is_removed_in_async_once_its_writes_are_given_up_and_until_then_it_is_named()
    {
        await using var cluster = await TestCluster.StartAsync(
            3, shards: 1, change: static options => options with { Mode = ShardMode.Async });
        await OpenAsync(cluster, cluster[0].Gateway, cluster[1].Gateway);
        await cluster.KillAsync(2);
        var dead = new NodeId("n3");
        await Eventually.IsTrueAsync(
            async () =>
                await cluster[0].Changes.RemoveNodeAsync(dead, ShardChoice.Hosted, TimeSpan.Zero)
                    is { Code: Wire.Peers.ChangeCode.UnderWay } answer
                && answer.Shards.Any(static shard => shard.Detail is { } detail
                    && detail.Contains("n3 does not answer", StringComparison.Ordinal)
                    && detail.Contains("flotilla mode raft --force", StringComparison.Ordinal)),
            "it is told who is waited for, and what to do");
        Assert.Equal(ResultCode.Ok, (await cluster[0].Gateway.PutAsync("k", "1")).Result.Code);

        Assert.Equal(
            Wire.Peers.ChangeCode.Done, (await cluster[0].Changes.SetModeAsync(ShardMode.Raft, shards: null, force: true, Patience)).Code);
        Assert.Equal(Wire.Peers.ChangeCode.Done, (await cluster[0].Changes.RemoveNodeAsync(dead, ShardChoice.Hosted, Patience)).Code);
        Assert.Equal(
            Wire.Peers.ChangeCode.Done,
            (await cluster[0].Changes.SetModeAsync(ShardMode.Async, shards: null, force: false, Patience)).Code);
        await Eventually.IsTrueAsync(
            async () => await cluster[1].Gateway.ReadAsync("k") == "1", "nothing is lost but what the dead one had alone");
    }

    [Fact, Trait("Hazard", "34")]
    public async Task Voters_that_hang_are_left_for_others_and_a_write_that_may_have_been_stored_is_tried_as_the_same_one()
    {
        await using var cluster = TestCluster.Make(3, shards: 1);
        await cluster.StartNodeAsync(0);
        await using var one = await FakePeer.StartAsync(cluster.OptionsOf(1));
        await using var other = await FakePeer.StartAsync(cluster.OptionsOf(2));
        foreach (var peer in new[] { one, other })
        {
            peer.Describe(shard =>
                shard with { Version = new DescriptorVersion(5, 5), Mode = ShardMode.Quorum, Leader = "n2", EpochVoters = ["n2", "n3"] });
        }

        await Eventually.IsTrueAsync(
            () => cluster[0].Gateway.View.Shards[0].Mode == "quorum" && cluster[0].Gateway.View.Nodes.All(static node => node.Alive),
            "the node knows both");
        var write = cluster[0].Gateway.PutAsync("k", "v", new CallOptions(true, false, TimeoutMs: 60_000)).AsTask();
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        var seen = new List<(FakePeer Peer, Command Command)>();
        RegisterName? made = null;
        while (!write.IsCompleted)
        {
            var (peer, request) = await NextAsync(one, other, write, stop.Token);
            if (peer is null)
            {
                break;
            }

            seen.Add((peer, request.Command));
            switch (request.Command.WriteIdentity)
            {
                case WriteIdentity.NameWanted when seen.Count > 1:
                    peer.Reply(request.Id, NamedAnswer.Named(new RegisterName(new Data.Version(1, 1, (ulong)seen.Count, 1), 0)));
                    break;
                case WriteIdentity.ByRegister { Name: { } name } when made is null:
                    made = name;
                    break;
                case WriteIdentity.SameWrite same:
                    Assert.Equal(made, same.Name);
                    peer.Reply(request.Id, new CommandResult(ResultCode.Ok, same.Name.Version, default));
                    break;
                default:
                    Assert.IsType<WriteIdentity.NameWanted>(request.Command.WriteIdentity);
                    break;
            }
        }

        var answer = await write;
        Assert.Equal((ResultCode.Ok, made!.Value.Version), (answer.Result.Code, answer.Result.Version));
        Assert.NotSame(seen[0].Peer, seen[1].Peer);
        Assert.Equal(
            [0, 1],
            seen.Where(static s => s.Command.WriteIdentity is WriteIdentity.NameWanted or WriteIdentity.ByRegister)
                .Select(static s => s.Command.Value.Length).Distinct().Order());
    }

    private static async Task<(FakePeer? Peer, Wire.Peers.CallRequest Request)> NextAsync(
        FakePeer one, FakePeer other, Task until, CancellationToken cancel)
    {
        while (true)
        {
            if (one.Requests.TryRead(out var request))
            {
                return (one, request);
            }

            if (other.Requests.TryRead(out request))
            {
                return (other, request);
            }

            if (until.IsCompleted)
            {
                return (null, default);
            }

            using var idle = CancellationTokenSource.CreateLinkedTokenSource(cancel);
            await Task.WhenAny(
                until, one.Requests.WaitToReadAsync(idle.Token).AsTask(), other.Requests.WaitToReadAsync(idle.Token).AsTask());
            await idle.CancelAsync();
        }
    }

    private static Task<RouterHost> RouterAsync(TestCluster cluster) => RouterHost.StartAsync(
        new RouterOptions { Listen = new HostPort("127.0.0.1", 0), Nodes = [.. cluster.Running.Select(i => cluster[i].Http)] },
        cluster.Log, TestContext.Current.CancellationToken);

    private static Task OpenAsync(TestCluster cluster, params IGateway[] gateways) => Eventually.IsTrueAsync(
        async () =>
        {
            foreach (var gateway in gateways)
            {
                if ((await gateway.PutAsync("open", "?")).Result is not { Code: ResultCode.Ok })
                {
                    return false;
                }
            }

            return cluster.Running.All(i =>
                cluster[i].Gateway.View.Local.All(static replica => replica.Epoch is { Phase: EpochPhase.Open }));
        },
        "all shards are open in their mode");
}
