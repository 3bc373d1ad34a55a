using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>Slots move between two leaders that can't reach each other. All other nodes reach both.</summary>
public sealed class MoveDetourTests
{
    private const string PassedOn = "flotilla_handoff_passed_on_total";

    [SimulatedFact(Seeds = "1,6"), Slow]
    public async Task Slots_move_by_way_of_a_third_node_while_the_link_between_the_two_leaders_is_partitioned()
    {
        using var measured = new Measured(PassedOn);
        var cluster = await SimulatedCluster.StartAsync(3, shards: 2);
        await cluster[0].StoreKeysAsync(200);
        var (target, source, third) = (0, 1, cluster[2]);
        foreach (var node in new[] { target, source })
        {
            var led = await third.Changes.TransferAsync(new ShardId(node + 1), SimulatedCluster.Id(node), TimeSpan.FromSeconds(1));
            Assert.Equal(ChangeCode.Done, led.Code);
        }

        var lines = cluster.Log.Lines.Count;
        cluster.World.Network.Partition(cluster[source].Host, cluster[target].Host);
        await Claim.WithinAsync(2, () => !Hears(source, target) && !Hears(target, source), "the two leaders hear nothing of each other");

        await third.RemoveShardAsync(2);

        // Three updates each wait for an exchange of gossip: the source leaves, the target has the new ring, the source is retired.
        await cluster.HaveSharesAsync(SlotShares.Shrinking + 3, 1);
        Assert.True(measured.SumOf(PassedOn) > 0, "nothing was passed on");
        Assert.DoesNotContain(cluster.Log.Lines[lines..], static line => line.Text.Contains("is Leader", StringComparison.Ordinal));
        Assert.False(Hears(source, target));
        await third.HasKeysAsync(200);

        bool Hears(int node, int other) => !cluster[node].Gateway.Status.Silent.Contains(SimulatedCluster.Id(other));
    }
}
