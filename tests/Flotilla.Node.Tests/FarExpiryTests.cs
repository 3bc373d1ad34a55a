namespace Flotilla.Node.Tests;

/// <summary>Expiries that lie beyond the range of a node's timers.</summary>
public sealed class FarExpiryTests
{
    [SimulatedTheory(Seeds = "1")]
    [InlineData("SET k v PXAT 9000000000000000000")]
    [InlineData("SET k v EX 10000000000000")]
    public async Task A_leader_rests_while_it_waits_for_one(string command)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes: 1, shards: 1, replicas: 1);
        using var redis = await cluster.RedisToAsync(0);
        Assert.Equal("+OK", await redis.CallAsync(command.Split(' ')));

        // A loop that never rests makes about 40,000 passes in a simulated second.
        var before = cluster.World.Events;
        await Claim.PassAsync(1);
        Assert.InRange(cluster.World.Events - before, 0, 2000);
        Assert.Equal("$v", await redis.CallAsync("GET", "k"));
    }
}
