using Flotilla.Node.Tests.Clusters;
using Flotilla.Registers;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>Shards in the modes quorum and async, used through any gateway.</summary>
public sealed class RegisterModeTests
{
    [SimulatedTheory(Seeds = "1"), InlineData(false), InlineData(true), Trait("Hazard", "34")]
    public async Task In_quorum_no_write_fails_or_waits_long_when_one_of_three_dies_wherever_it_comes_in(bool losesPower)
    {
        var cluster = await StartAsync(ShardMode.Quorum, nodes: 4, shards: 2);
        var (process, host) = await cluster.StartRouterAsync();
        var (router, victim) = (WholeNode.In(process, host.Gateway), cluster[cluster.LeaderOf(new(1))]);
        IGateway[] gateways = [.. cluster.Nodes().Except([victim]).Select(static node => node.Gateway), router];
        await using var writers = new Writers(gateways);
        await writers.MoreAsync(50);
        await victim.KillAsync(losesPower);

        // A silent voter is left after 30 ms.
        await Task.WhenAll(gateways.Select(static gateway => gateway.WriteKeysAsync(8, "v"))).TakesAtMost(losesPower ? 0.1 : 0.05);
        await writers.MoreAsync(150);
        Assert.Empty(writers.Failures);
        await writers.CheckAsync(router);
        var read = await router.GetAsync(Bytes("k1"), CallOptions.Default);
        Assert.Equal((ResultCode.Ok, ShardMode.Quorum, false), (read.Result.Code, read.Mode!.Value, read.IsStale));
        var refused = await router.ExecuteAsync(Command.Increment(Bytes("n"), 1), CallOptions.Default);
        Assert.Equal(ResultCode.UnsupportedInMode, refused.Result.Code);
    }

    [SimulatedTheory(Seeds = "1"), InlineData(ShardMode.Raft), InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    [Trait("Hazard", "34")]
    public async Task A_key_that_a_client_asked_for_makes_its_attempts_one_write_though_the_node_dies_that_it_asked(ShardMode mode)
    {
        var cluster = await StartAsync(mode);
        var issued = await PutAsync(0, new WriteIdentity.NameWanted());
        Assert.Equal((ResultCode.Ok, null), (issued.Result.Code, await cluster[1].Gateway.ReadAsync("k")));
        var once = new WriteIdentity.ByKey(issued.Result.Value);
        var first = (await PutAsync(0, once)).Result;
        Assert.Equal(ResultCode.Ok, first.Code);
        await cluster[0].Gateway.WriteAsync("k", "2");
        await AllReadAsync(cluster, 0.02, "k", "2");

        await cluster[0].KillAsync();
        var again = (await PutAsync(1, once, isRetry: true)).Result;
        Assert.Equal((ResultCode.Ok, first.Version, "2"), (again.Code, again.Version, await cluster[2].Gateway.ReadAsync("k")));
        Assert.Equal(ResultCode.KeyReused, (await PutAsync(1, once, value: "other")).Result.Code);
        if (mode != ShardMode.Raft)
        {
            // The write is ordered by when its key was issued. A minute later the key has expired, unless the write was executed before.
            await Claim.PassAsync(61);
            var tooLate = await PutAsync(1, once);
            Assert.Equal(ResultCode.KeyExpired, tooLate.Result.Code);
            Assert.Contains("issued more than a minute ago", tooLate.Detail, StringComparison.Ordinal);
            Assert.Equal(first.Version, (await PutAsync(1, once, isRetry: true)).Result.Version);
        }

        if (mode == ShardMode.Quorum)
        {
            var unused = new WriteIdentity.ByKey((await PutAsync(1, new WriteIdentity.NameWanted())).Result.Value);
            await cluster[1].SwitchAsync(ShardMode.Raft);
            Assert.Equal((ResultCode.KeyExpired, "2"), ((await PutAsync(1, unused)).Result.Code, await cluster[2].Gateway.ReadAsync("k")));
        }

        ValueTask<Answer> PutAsync(int node, WriteIdentity identity, bool isRetry = false, string value = "1") => cluster[node].Gateway
            .ExecuteAsync(Command.Put(Bytes("k"), Bytes(value)) with { WriteIdentity = identity }, new(true, false, 0, isRetry));
    }

    [SimulatedFact, Trait("Hazard", "51")]
    public async Task In_async_one_node_serves_and_says_that_it_is_stale_while_the_others_are_dead_and_stopped_and_then_all_agree()
    {
        var cluster = await StartAsync(ShardMode.Async);
        for (var i = 0; i < 3; i++)
        {
            var (alone, stopped, killed) = (cluster[i].Gateway, cluster[(i + 1) % 3], cluster[(i + 2) % 3]);
            await killed.Gateway.WriteAsync("of the killed", $"{i}");
            stopped.Process.IsFrozen = true;
            await killed.KillAsync();
            await Claim.PassAsync(2);
            await alone.WriteAsync("k", $"{i}").TakesAtMost(0.01);
            var read = await alone.GetAsync(Bytes("k"), CallOptions.Default);
            Assert.Equal(($"{i}", ShardMode.Async, true), (Text(read.Result.Value), read.Mode!.Value, read.IsStale));

            // A strictly linearizable read is refused, as this mode can't serve it.
            var strict = CallOptions.Default with { MustBeLinearizable = true };
            Assert.Equal(ResultCode.UnsupportedInMode, (await alone.GetAsync(Bytes("k"), strict)).Result.Code);
            var page = await alone.ScanAsync(new(default, default, 10, 1000), strict);
            Assert.Equal((ResultCode.UnsupportedInMode, 0), (page.Code, page.Records.Count));
            await killed.StartAsync();
            stopped.Process.IsFrozen = false;
            await Task.WhenAll(AllReadAsync(cluster, 0.2, "k", $"{i}"), AllReadAsync(cluster, 2.5, "of the killed", $"{i}"));
        }
    }

    [SimulatedFact, Trait("Hazard", "51")]
    public async Task In_async_every_side_of_a_partition_serves_and_all_agree_when_it_is_healed_and_nobody_leaves_the_mode_before()
    {
        var cluster = await StartAsync(ShardMode.Async);
        await cluster[0].Gateway.WriteAsync("deleted", "v");
        await AllReadAsync(cluster, 0.02, "deleted", "v");
        cluster.Isolate(0);
        cluster.Isolate(1);
        await Claim.PassAsync(3); // By now no node leads, and the streams are closed.
        for (var node = 0; node < 3; node++)
        {
            var gateway = cluster[node].Gateway;
            await Task.WhenAll(gateway.WriteAsync($"only{node}", "v"), gateway.WriteAsync("by all", $"{node}")).TakesAtMost(0.01);
            Assert.Equal(("v", null), (await gateway.ReadAsync($"only{node}"), await gateway.ReadAsync($"only{(node + 2) % 3}")));
            await Claim.PassAsync(0.01);
        }

        var deleted = await cluster[1].Gateway.ExecuteAsync(Command.Delete(Bytes("deleted")), CallOptions.Default);
        Assert.Equal(ResultCode.Ok, deleted.Result.Code);
        cluster.World.Network.HealAll();
        await Task.WhenAll(new[] { ("only0", "v"), ("only1", "v"), ("only2", "v"), ("by all", "2"), ("deleted", null) }
            .Select(record => AllReadAsync(cluster, 2, record.Item1, record.Item2)));

        // A switch waits for a replica that is partitioned, names it, and leaves the shard open. A forced switch continues without it.
        await Claim.WithinAsync(2, cluster.HasLeaders, "the shard has a leader again");
        var (leader, lost, _) = cluster.Roles();
        cluster.Isolate(Array.IndexOf(cluster.Nodes(), lost));
        var held = await leader.Changes.SetModeAsync(ShardMode.Raft, shards: null, force: false, TimeSpan.FromSeconds(10));
        Assert.Equal(ChangeCode.UnderWay, held.Code);
        Assert.Contains($"waiting for {lost.Options.NodeId}", held.Shards[0].Detail, StringComparison.Ordinal);
        await lost.Gateway.WriteAsync("alone", "v");
        var forced = await leader.Changes.SetModeAsync(ShardMode.Raft, shards: null, force: true, TimeSpan.FromSeconds(2));
        Assert.Equal(ChangeCode.Done, forced.Code);
        Assert.Contains(lost.Options.NodeId.Value, forced.Shards[0].Detail, StringComparison.Ordinal);
        Assert.Null(await leader.Gateway.ReadAsync("alone"));
        cluster.World.Network.HealAll();
        await Task.WhenAll(AllReadAsync(cluster, 1.2, "alone", null), AllReadAsync(cluster, 1.2, "by all", "2"));
    }

    [SimulatedFact]
    public async Task A_dead_node_is_removed_in_async_once_its_writes_are_given_up_and_until_then_it_is_named()
    {
        var cluster = await StartAsync(ShardMode.Async);
        var (node, dead) = (cluster[0], SimulatedCluster.Id(2));
        await cluster[2].KillAsync();
        var held = await node.Changes.RemoveNodeAsync(dead, ShardChoice.Hosted, TimeSpan.FromSeconds(2));
        Assert.Equal(ChangeCode.UnderWay, held.Code);
        Assert.Matches("n3 does not answer.*flotilla mode raft --force", held.Shards[0].Detail);
        await node.Gateway.WriteAsync("k", "1");

        await node.SwitchAsync(ShardMode.Raft, seconds: 2, force: true);
        Assert.Equal(ChangeCode.Done, (await node.Changes.RemoveNodeAsync(dead, ShardChoice.Hosted, TimeSpan.FromSeconds(1))).Code);
        await node.SwitchAsync(ShardMode.Async, seconds: 3);
        Assert.Equal("1", await cluster[1].Gateway.ReadAsync("k"));
    }

    [SimulatedFact, Trait("Hazard", "34")]
    public async Task Voters_that_hang_are_left_for_others_and_a_write_that_may_have_been_stored_is_tried_as_the_same_one()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1, change: Steps.WithoutBootstrapId);
        await cluster[0].StartAsync();
        await using var one = await FakePeer.StartAsync(cluster[1].Options);
        await using var other = await FakePeer.StartAsync(cluster[2].Options);
        FakePeer[] peers = [one, other];
        Array.ForEach(peers, static peer => peer.Describe(
            static shard => shard with { Version = new(5, 5), Mode = ShardMode.Quorum, Leader = "n2", EpochVoters = ["n2", "n3"] }));
        var gateway = cluster[0].Gateway;
        await Claim.WithinAsync(
            0.2, () => gateway.Status is { Shards: [{ Mode: "quorum" }], Nodes: [_, { Alive: true }, { Alive: true }] }, "it knows both");

        // The first voter never issues a name. The write with the name of the second one gets no answer.
        var write = gateway.PutAsync("k", "v").AsTask();
        var (silent, _) = await NextAsync<WriteIdentity.NameWanted>(valueBytes: 0);
        var (queried, wanted) = await NextAsync<WriteIdentity.NameWanted>(valueBytes: 0);
        Assert.NotSame(silent, queried);
        var name = new RegisterName(new Data.Version(1, 1, 2, 1), 0);
        queried.Reply(wanted.Id, CommandResult.OfDrawn(name));
        var (_, first) = await NextAsync<WriteIdentity.ByRegister>(valueBytes: 1);
        var (last, again) = await NextAsync<WriteIdentity.SameWrite>(valueBytes: 1);
        Assert.Equal(name, ((WriteIdentity.ByRegister)first.Command.WriteIdentity!).Name);
        Assert.Equal(name, ((WriteIdentity.SameWrite)again.Command.WriteIdentity!).Name);
        last.Reply(again.Id, new CommandResult(ResultCode.Ok, name.Version, default));
        Assert.Equal((ResultCode.Ok, name.Version), ((await write).Result.Code, (await write).Result.Version));

        async Task<(FakePeer Peer, CallRequest Request)> NextAsync<T>(int valueBytes)
        {
            var (peer, request) = (default(FakePeer), default(CallRequest));
            await Claim.WithinAsync(0.15, () => (peer = Array.Find(peers, HasWrite)) is not null, "a voter is asked");
            Assert.Equal((typeof(T), valueBytes), (request.Command.WriteIdentity?.GetType(), request.Command.Value.Length));
            return (peer!, request);

            bool HasWrite(FakePeer voter) => voter.Requests.TryRead(out request) && Text(request.Command.Key) == "k";
        }
    }

    private static async Task<SimulatedCluster> StartAsync(ShardMode mode, int nodes = 3, int shards = 1)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes, shards, change: options => options with { Mode = mode });
        await Task.WhenAll(cluster.Nodes().Select(node => node.SwitchAsync(mode)));
        return cluster;
    }

    private static Task AllReadAsync(SimulatedCluster cluster, double seconds, string key, string? value) => Claim.WithinAsync(
        seconds,
        async () => (await Task.WhenAll(cluster.Nodes().Select(node => node.Gateway.ReadAsync(key)))).All(found => found == value),
        $"all nodes read {key} as {value}");
}
