using Flotilla.Node.Tests.Clusters;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests;

/// <summary>Slots leave a shard that is larger than the caches (docs/internals/sharding.md).</summary>
[Trait("Hazard", "44")]
public sealed class LargeMoveTests
{
    private const int Keys = 2400;
    private const string Ended = "flotilla_moves_ended_total";
    private const string Moved = "flotilla_moved_bytes_total";

    private static readonly string Value = new('v', 8000);

    [SimulatedTheory(Seeds = "1")]
    [InlineData(ShardMode.Raft), InlineData(ShardMode.Sync), InlineData(ShardMode.Chain)]
    [InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public async Task One_move_takes_all_slots_and_a_killed_leader_makes_it_send_little_again(ShardMode mode)
    {
        using var measured = new Measured(Ended, Moved);
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static options => options with
        {
            Replica = options.Replica with
            {
                MaxCacheBytes = 1 << 20,
                Moves = options.Replica.Moves with { ChunkBytes = 8000, Window = 1, EarlyRoundMs = 10 },
            },
        });
        await cluster[0].Gateway.WriteKeysAsync(Keys, Value);
        await cluster[0].SwitchAsync(mode);
        await cluster[0].AddShardAsync(2);
        var half = Keys / 2 * Value.Length;
        await Claim.WithinAsync(10, () => measured.SumOf(Moved) > 0.5 * half, "half of the move is done");

        // These keys come first, so the scan has passed them.
        await cluster[0].Gateway.WriteKeysAsync(20, "new", "a");
        Assert.InRange(measured.SumOf(Moved), 0.5 * half, 0.9 * half);
        var leader = cluster[cluster.LeaderOf(new ShardId(1))];
        await leader.KillAsync(losesPower: true);
        await Claim.PassAsync(1);
        await leader.StartAsync();

        await cluster.HaveSharesAsync(10, 1, 2);
        await Claim.WithinAsync(5, () => leader.Replicas.Sum(static replica => replica.Keys) == Keys + 20, "the source has purged");
        Assert.Equal("done", Assert.Single(measured.All, static one => one.Name == Ended).Label);
        var moved = leader.Replicas.Last().Records.Bytes;
        Assert.InRange(measured.SumOf(Moved), moved, 1.05 * moved);
        Assert.True(await leader.Gateway.HasKeysAsync(Keys, Value));
        Assert.True(await leader.Gateway.HasKeysAsync(20, "new", "a"));
    }
}
