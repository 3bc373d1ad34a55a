using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;
using static Flotilla.Topology.Descriptors.ShardMode;

namespace Flotilla.Node.Tests;

/// <summary>Shards switch between the modes while clients write.</summary>
[Trait("Hazard", "52")]
public sealed class SwitchTests
{
    /// <summary>From raft, every ordered pair of modes once.</summary>
    private static readonly ShardMode[] Tour =
    [
        Sync, ShardMode.Raft, Chain, ShardMode.Raft, Quorum, Sync, Chain, Sync, Quorum, Chain, Quorum, ShardMode.Raft,
        Async, Sync, Async, Chain, Async, Quorum, Async, ShardMode.Raft,
    ];

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task No_call_fails_and_nothing_is_lost_in_any_switch()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2);
        var (process, router) = await cluster.StartRouterAsync();
        IGateway[] gateways = [.. cluster.Nodes().Select(static node => node.Gateway), WholeNode.In(process, router.Gateway)];
        await using var writers = new Writers(gateways);
        foreach (var (step, mode) in Tour.Index())
        {
            await gateways[step % 4].WriteKeysAsync(20, $"{step}");
            await cluster[1].SwitchAsync(mode);
            Assert.True(await gateways[(step + 1) % 4].HasKeysAsync(20, $"{step}"));

            // The switch is done, so no gateway refuses what the new mode can do.
            foreach (var gateway in mode is Quorum or Async ? [] : gateways)
            {
                var counted = await gateway.ExecuteAsync(Command.Increment("n"u8.ToArray(), 1), CallOptions.Default);
                Assert.Equal(ResultCode.Ok, counted.Result.Code);
            }

            await writers.MoreAsync(16);
        }

        await writers.CheckAsync(gateways[3]);
        Assert.Empty(writers.Failures);
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(Quorum), InlineData(Async)]
    public async Task Thousands_of_keys_from_a_register_mode_are_in_the_log_within_a_second(ShardMode mode)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].SwitchAsync(mode);
        await cluster[1].StoreKeysAsync(4000);
        await cluster[0].SwitchAsync(ShardMode.Raft, seconds: 1);
        await cluster[2].HasKeysAsync(4000);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_leader_that_is_killed_in_each_switch_loses_no_write_and_takes_no_version_back()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (process, host) = await cluster.StartRouterAsync();
        var router = WholeNode.In(process, host.Gateway);
        await using var writers = new Writers(router) { Pause = TimeSpan.FromMilliseconds(100) };
        var version = default(Data.Version);
        var load = await CheckedLoad.StartAsync(cluster, pause: 0.05);
        foreach (var (from, to) in Tour.Prepend(ShardMode.Raft).Zip(Tour))
        {
            if ((from, to) is (ShardMode.Raft, Async))
            {
                await load.CheckAsync(); // All modes before are linearizable.
            }

            var ((leader, queried, _), failures) = (cluster.Roles(), writers.Failures.Count);
            var switching = queried.SwitchAsync(to, seconds: 4);
            await Claim.PassAsync(cluster.World.Random.NextDouble() * 0.02); // The leader's part takes about that long.
            await leader.KillAsync();
            await Claim.PassAsync(0.5);
            await leader.StartAsync();
            await switching;
            await Claim.WithinAsync(0.5, () => cluster.HasLeaders() && leader.Applied().SequenceEqual(queried.Applied()), "it is back");
            await writers.MoreAsync(8);
            var put = (await router.PutAsync("k", "v")).Result;
            Assert.True(put.Code == ResultCode.Ok && put.Version.CompareTo(version) > 0, $"{from} to {to}: {put} after {version}");
            version = put.Version;
            Assert.True(writers.Failures.Count == failures || from is Sync or Chain || to is Sync or Chain, $"{from} to {to}");
        }

        await writers.CheckAsync(router);
        Assert.All(writers.Failures, static failure => Assert.Equal(ResultCode.ReplicaUnavailable, failure.Code));
    }
}
