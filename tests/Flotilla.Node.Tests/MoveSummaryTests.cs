using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;

namespace Flotilla.Node.Tests;

/// <summary>What operators see of moving slots.</summary>
public sealed class MoveSummaryTests
{
    private const string Ended = "flotilla_moves_ended_total";
    private const string Frozen = "flotilla_move_frozen_seconds";
    private static readonly string[] Moved = ["flotilla_moved_records_total", "flotilla_moved_bytes_total"];

    [SimulatedFact(Seeds = "1")]
    public async Task Every_node_shows_a_move_at_both_ends_while_it_lasts_and_counts_how_it_ended()
    {
        // No round of catching up is ever small enough, so moves go on until they are cancelled.
        using var measured = new Measured([Ended, .. Moved]);
        var cluster = await SimulatedCluster.StartAsync(
            3, shards: 1, change: static o => o with { Replica = o.Replica with { Moves = o.Replica.Moves with { SmallRestBytes = -1 } } });
        await cluster[0].StoreKeysAsync(200);
        Assert.Empty(MovesOf(cluster[0], 1));
        await cluster[0].AddShardAsync(2);
        await Claim.WithinAsync(
            SlotShares.Growing + 3, // Progress spreads only by the exchanges of gossip, one a second.
            () => cluster.Running.All(i =>
                MovesOf(cluster[i], 1) is [{ IsIncoming: false, Stage: "catching-up", Records: > 0, Bytes: > 0, Other.Value: 2 }]
                && MovesOf(cluster[i], 2) is [{ IsIncoming: true, Stage: "staging", Records: > 0, Other.Value: 1 }]),
            "all see that slots leave the first shard and come to the second");
        var (leaves, comes) = (MovesOf(cluster[1], 1)[0], MovesOf(cluster[2], 2)[0]);
        Assert.True(leaves is { Slots: > 0 and <= 1024, RecordsTotal: > 0 and <= 200, BeganMs: > 0 }, $"{leaves}");
        Assert.True(comes.Slots == leaves.Slots && comes.BeganMs >= leaves.BeganMs, $"{leaves} {comes}");
        Assert.Equal("catching-up", Assert.Single(cluster[cluster.LeaderOf(new ShardId(1))].Gateway.Status.Local[0].Moves!).Stage);
        Assert.All(cluster.Running, i => Assert.Equal(Slot.Count, cluster[i].Gateway.Status.Local[0].Slots));

        await cluster[0].RemoveShardAsync(2);
        await Claim.WithinAsync(0.4, () => cluster.Running.All(i => MovesOf(cluster[i], 1).Count == 0), "the moves are over");
        Assert.True(measured.SumOf(Ended, "cancelled") >= 1 && Array.TrueForAll(Moved, name => measured.SumOf(name) > 0));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Moves_that_come_to_an_end_are_counted_with_the_time_that_their_slots_were_frozen()
    {
        using var measured = new Measured(Ended, Frozen);
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1, replicas: 1);
        await cluster[0].StoreKeysAsync(10);
        await cluster[0].AddShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Shrinking, 1, 2);
        await Claim.WithinAsync(0.5, () => MovesOf(cluster[0], 1).Count + MovesOf(cluster[0], 2).Count == 0, "all is settled");
        var frozen = measured.All.FindAll(static one => one.Name == Frozen);
        Assert.Equal(Math.Ceiling(cluster[0].StatusOf(2).SlotCount() / 1024.0), measured.SumOf(Ended, "done"));
        Assert.Equal(measured.SumOf(Ended, "done"), frozen.Count);
        Assert.All(frozen, static one => Assert.InRange(one.Value, 0, 0.02));
    }

    private static IReadOnlyList<MoveSummary> MovesOf(WholeNode node, int shard) => node.StatusOf(shard)?.Moves ?? [];
}
