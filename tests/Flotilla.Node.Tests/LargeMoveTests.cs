using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Tests;

/// <summary>Slots leave a shard that is larger than the caches (docs/internals/sharding.md).</summary>
[Trait("Hazard", "44")]
[Slow]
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
        var cluster = await StartAsync(shards: 1, new MoveOptions { ChunkBytes = 8000, Window = 1, EarlyRoundMs = 10 });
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

    [SimulatedTheory(Seeds = "1")]
    [InlineData(false, 0.9, 1.1), InlineData(true, 0.01, 0.3)]
    public async Task An_idle_source_follows_the_rate_of_a_target_that_has_clients(bool hasClients, double least, double most)
    {
        using var measured = new Measured(Moved);
        var cluster = await StartWithLargeShardAsync();
        var target = cluster[cluster.LeaderOf(new ShardId(2))];
        await target.RemoveShardAsync(1);
        for (var ms = 0; ms < 1500; ms += 10)
        {
            if (hasClients)
            {
                _ = await target.Gateway.ReadAsync(TagIn(shard: 2));
            }

            await Claim.PassAsync(0.01);
        }

        Assert.InRange(measured.SumOf(Moved) / Keys / Value.Length, least, most);
        await cluster.HaveSharesAsync(10, 2);
        Assert.True(await target.Gateway.HasKeysAsync(Keys, Value, TagIn(shard: 1)));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_leader_of_a_large_move_is_not_moved_for_balance()
    {
        var cluster = await StartWithLargeShardAsync();
        var source = new ShardId(1);
        await Claim.PassAsync(30); // No node hands a shard over twice within this time.
        await cluster[2].Changes.TransferAsync(source, SimulatedCluster.Id(2), MembershipSteps.ChangeTimeout).IsDoneAsync();
        foreach (var node in cluster.Nodes())
        {
            node.Host.DiskTime = TimeSpan.FromMilliseconds(300);
        }

        await cluster[2].RemoveShardAsync(1);
        await Claim.ThroughoutAsync(16, () => cluster.LeaderOf(source) == 2, "the leader stays away from its preferred node");
        Assert.True(cluster[2].Gateway.Status.Local.Single(replica => replica.Shard == source).RunsTransfer);
        await cluster.HaveSharesAsync(60, 2);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_command_that_waits_for_a_move_says_how_far_it_is()
    {
        var cluster = await StartWithLargeShardAsync();
        foreach (var node in cluster.Nodes())
        {
            node.Host.DiskTime = TimeSpan.FromMilliseconds(300);
        }

        await cluster[0].RemoveShardAsync(1);
        var waited = await cluster[2].Changes.SetRingAsync(version: null, isPaused: false, TimeSpan.FromSeconds(8));
        Assert.Equal(ChangeCode.UnderWay, waited.Code);
        Assert.Matches(@"shard 2 has \d+\.\d of 18\.\d MiB, \d\.\d MiB/s, \d+ s left", waited.Shards[0].Detail);
    }

    private static Task<SimulatedCluster> StartAsync(int shards, MoveOptions moves) =>
        SimulatedCluster.StartAsync(3, shards, change: options => options with
        {
            Replica = options.Replica with { MaxCacheBytes = 1 << 20, Moves = moves },
        });

    /// <summary>Two shards with their leaders on different nodes. The first shard has all records.</summary>
    private static async Task<SimulatedCluster> StartWithLargeShardAsync()
    {
        var cluster = await StartAsync(shards: 2, new MoveOptions());
        await cluster[0].Gateway.WriteKeysAsync(Keys, Value, TagIn(shard: 1));
        await Claim.WithinAsync(15, () => cluster.LeaderOf(new(1)) == 0 && cluster.LeaderOf(new(2)) == 1, "the leaders are spread");
        return cluster;
    }

    private static string TagIn(int shard)
    {
        var ring = new Ring([new ShardId(1), new ShardId(2)]);
        var tags = Enumerable.Range(0, 100).Select(static number => $"{{{number}}}");
        return tags.First(tag => ring.Owner(Slot.Of(GatewayText.Bytes(tag).Span)).Value == shard);
    }
}
