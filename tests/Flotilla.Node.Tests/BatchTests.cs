using Flotilla.Node.Tests.Clusters;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Topology;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>Batches on real nodes.</summary>
public sealed class BatchTests
{
    [Fact]
    public async Task Commands_of_one_key_take_effect_in_order_and_a_get_finds_what_was_written_before_it()
    {
        await using var cluster = await TestCluster.StartAsync(3);
        await cluster.LeadersAsync();
        foreach (var node in cluster.Running)
        {
            var key = Bytes($"k{node}");
            Command[] commands =
            [
                Command.Get(key), Command.Put(key, Bytes("1")), Command.Get(key),
                Command.Increment(key, 2), Command.Increment(key, 3), Command.Get(key),
                Command.Delete(key), Command.Get(key),
                Command.CompareAndSwap(key, default, Bytes("no")), Command.Put(default, Bytes("no key")),
            ];
            var answers = await cluster[node].Gateway.ExecuteManyAsync(commands, CallOptions.Default);
            Assert.Equal(
                [
                    ResultCode.NotFound, ResultCode.Ok, ResultCode.Ok, ResultCode.Ok, ResultCode.Ok, ResultCode.Ok,
                    ResultCode.Ok, ResultCode.NotFound, ResultCode.VersionMismatch, ResultCode.BadRequest,
                ],
                answers.Select(static answer => answer.Result.Code));
            Assert.Equal("1 3 6 6", string.Join(' ', answers[2..6].Select(static answer => Text(answer.Result.Value))));
        }
    }

    [Fact, Trait("Hazard", "34")]
    public async Task While_leaders_die_every_increment_of_a_batch_is_counted_once()
    {
        await using var cluster = await TestCluster.StartAsync(3);
        await cluster.LeadersAsync();
        var gateway = cluster[0].Gateway;
        var commands = Enumerable.Range(0, 3000).Select(static i => Command.Increment(Bytes($"n{i % 100}"), 1)).ToArray();
        var patient = CallOptions.Default with { TimeoutMs = 60_000 };
        var batches = Enumerable.Range(0, 4).Select(_ => gateway.ExecuteManyAsync(commands, patient)).ToArray();
        await cluster.KillAsync(cluster.LeaderOf(new ShardId(1)) is > 0 and var leader ? leader : 1);
        var answers = (await Task.WhenAll(batches)).SelectMany(static answer => answer).ToArray();
        Assert.All(answers, static answer => Assert.True(answer.Result.Code == ResultCode.Ok, $"{answer.Result.Code}: {answer.Detail}"));
        var gets = Enumerable.Range(0, 100).Select(static i => Command.Get(Bytes($"n{i}"))).ToArray();
        var sums = await gateway.ExecuteManyAsync(gets, CallOptions.Default);
        Assert.All(sums, static sum => Assert.Equal("120", Text(sum.Result.Value)));
    }
}
