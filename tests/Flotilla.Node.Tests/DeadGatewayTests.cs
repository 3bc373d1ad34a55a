using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards;
using Flotilla.Shards.Requests;
using Flotilla.Simulation.WholeNodes.Transactions;
using Flotilla.Topology;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>A transaction over three shards whose gateway loses power. Each node is the gateway once, so leaders die with it.</summary>
public sealed class DeadGatewayTests
{
    [SimulatedTheory(Seeds = "1"), Slow, Trait("Hazard", "82")]
    [InlineData(Milestone.Prepared, 1, "1")]
    [InlineData(Milestone.Prepared, 2, "1")]
    [InlineData(Milestone.Decided, 2, "11")]
    [InlineData(Milestone.Finished, 0, "11")]
    public async Task Its_keys_are_free_within_3_s_and_all_or_none_are_written(Milestone milestone, int parts, string expected)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes: 3);
        for (var node = 0; node < cluster.Count; node++)
        {
            var (gateway, other) = (cluster[node], cluster[(node + 1) % cluster.Count].Gateway);
            var keys = other.Status.Shards.Select(shard => KeyOf(shard, $"{node}-")).ToArray();
            var transaction = Command.Atomic([.. keys.Select(key => Command.Increment(key, 10))]);
            _ = gateway.Gateway.ExecuteAsync(transaction, CallOptions.Default).AsTask();
            do
            {
                Assert.NotNull(await cluster.NextAsync(milestone, seconds: 1));
            }
            while (Replicas().Count(replica => replica is { Raft.Role: Raft.Role.Leader, Transactions.HasParts: true }) < parts);

            var killed = gateway.KillAsync(losesPower: true);
            var writes = Task.WhenAll(keys.Select(key => other.ExecuteAsync(Command.Increment(key, 1), CallOptions.Default).AsTask()));
            await writes.TakesAtMost(3);
            Assert.All(await writes, write => Assert.Equal((ResultCode.Ok, expected), (write.Result.Code, Text(write.Result.Value))));
            await Claim.WithinAsync(3, () => Replicas().All(replica => replica.Transactions.IsEmpty), "nothing is left of it");

            await killed;
            await gateway.StartAsync();
            await Claim.WithinAsync(3, cluster.HasLeaders, "the node is back");
        }

        IEnumerable<Replica> Replicas() => cluster.Nodes().SelectMany(node => node.Replicas);
    }

    private static ReadOnlyMemory<byte> KeyOf(ShardStatus shard, string prefix) => Enumerable.Range(0, 1000).Select(i => Bytes(prefix + i))
        .First(key => Slot.Of(key.Span).Value is var slot && shard.Ranges.Any(range => range.First <= slot && slot <= range.Last));
}
