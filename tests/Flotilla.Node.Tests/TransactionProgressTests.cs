using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Redis.OneRedisTests;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>Transactions keep nobody from a key for long.</summary>
public sealed class TransactionProgressTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task All_get_their_turn_beside_a_busy_gateway_whose_clock_is_behind()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2);
        var (a, b, other) = (KeysOf(cluster[0], 1)[0], KeysOf(cluster[0], 2)[0], cluster.LeaderOf(new ShardId(2)));
        var (busy, isOver) = (cluster[(other + 1) % 3], false);
        busy.Host.ClockOffset = TimeSpan.FromSeconds(-10);
        using var client = await cluster.RedisToAsync(other);
        var load = Task.WhenAll(new[] { a, a, a, KeysOf(busy, 2)[1] }.Select(async from =>
        {
            while (!isOver)
            {
                Assert.Equal(ResultCode.Ok, (await busy.Gateway.TransferAsync(from, b, 1)).Result.Code);
            }
        }));
        string[] commands =
            [$"INCR {b}", $"DEL {a} {b}", $"EVAL return(redis.call('incr',KEYS[1])) 1 {b}", $"SORT {{{b}}}s BY {{{b}}}w* STORE {{{b}}}t"];
        foreach (var command in commands)
        {
            await Claim.PassAsync(0.1);
            var reply = CallAsync(client, command);
            await reply.TakesAtMost(0.5);
            Assert.StartsWith(":", await reply, StringComparison.Ordinal);
        }

        isOver = true;
        await load;
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_dead_shard_causes_no_new_locks_and_fails_only_its_own_reads()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3, replicas: 1);
        var alive = cluster.LeaderOf(new ShardId(2));
        var (lost, keys) = (KeysOf(cluster[0], 1)[0], KeysOf(cluster[0], 2));
        await cluster[cluster.LeaderOf(new ShardId(1))].KillAsync();
        await Claim.PassAsync(20);
        using var client = await cluster.RedisToAsync(alive);
        var transfer = cluster[alive].Gateway.TransferAsync(lost, keys[0], 1);
        await Claim.PassAsync(0.1);
        var replies = CallAsync(client, $"MGET {keys[1]} {lost}", $"MGET {keys[0]} {keys[1]}");
        await replies.TakesAtMost(0.1);
        Assert.Matches(@"^-\w+ \*\[_ _\]$", await replies);
        Assert.Equal(ResultCode.NoQuorum, (await transfer).Result.Code);
    }

    private static string[] KeysOf(WholeNode node, int shard) =>
    [
        .. Enumerable.Range(0, 100).Select(static i => $"k{i}").Where(key =>
            Slot.Of(Bytes(key).Span).Value is var slot && node.StatusOf(shard)!.Ranges.Any(one => one.First <= slot && slot <= one.Last)),
    ];
}
