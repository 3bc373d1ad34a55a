using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using static Flotilla.Node.Tests.Clusters.MembershipSteps;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>Shards continue after most of their voters were lost for good.</summary>
public sealed class RecoverTests
{
    private static readonly ShardId Shard = new(1);

    [SimulatedTheory(Seeds = "1"), Slow, InlineData(true), InlineData(false), Trait("Hazard", "71")]
    public async Task The_survivor_goes_on_alone_and_the_lost_ones_are_shut_out_before_or_after_new_nodes_join(bool returnFirst)
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        var (survivor, keys) = (cluster[2], Enumerable.Range(0, 12).Select(static k => $"k{k}").ToArray());
        await Task.WhenAll(keys.Select(key => survivor.Gateway.WriteAsync(key, "v")));
        await survivor.Changes.RecoverAsync(Shard, confirmed: false, ChangeTimeout).EndsAsync(ChangeCode.Refused);
        await LoseTwoAsync(cluster);
        Assert.NotEqual(ResultCode.Ok, (await survivor.Gateway.PutAsync("in vain", "v")).Result.Code);
        foreach (var shard in survivor.Gateway.Status.Shards.Select(static shard => shard.Shard))
        {
            var plan = await survivor.Changes.RecoverAsync(shard, confirmed: false, ChangeTimeout);
            Assert.Equal((ChangeCode.UnderWay, -1), (plan.Code, cluster.LeaderOf(shard)));
            Assert.Matches("n3 has the newest log.*(n1, n2|n2, n1) are excluded permanently", plan.Shards[0].Detail);
            await survivor.Changes.RecoverAsync(shard, confirmed: true, ChangeTimeout).EndsAsync(ChangeCode.Done);
        }

        await ReplaceAllAsync(survivor, "v", "w");
        await (returnFirst ? ReturnAsync() : JoinAsync());
        await (returnFirst ? JoinAsync() : ReturnAsync());
        await ReplaceAllAsync(survivor, "x", "y");

        // The vote of each new node counts.
        await survivor.KillAsync();
        await ReplaceAllAsync(cluster[4], "y", "z");

        // The two nodes were a majority, and by their own logs they still are.
        async Task ReturnAsync()
        {
            await cluster.InTurnAsync(static node => node.StartAsync(), 0, 1);
            await Claim.WithinAsync(
                0.1, () => !cluster[0].Gateway.Status.Local.Concat(cluster[1].Gateway.Status.Local).Any(r => r.Admitted), "both are told");
            Assert.Contains("seat taken", (await cluster[0].HttpGetAsync("/readyz?verbose")).Text, StringComparison.Ordinal);
            await ReplaceAllAsync(cluster[0], "w", "x");
        }

        async Task JoinAsync()
        {
            await cluster.VotesAsync(Placement, await cluster.JoinThroughAsync(2));
            await cluster.VotesAsync(Placement, await cluster.JoinThroughAsync(2));
            Assert.All(survivor.Gateway.Status.Shards, static shard => Assert.Equal("n3 n4 n5", string.Join(' ', shard.Voters.Order())));
        }

        Task ReplaceAllAsync(WholeNode node, string old, string value) => Task.WhenAll(keys.Select(async key =>
        {
            Assert.Equal(old, await node.Gateway.ReadAsync(key));
            await node.Gateway.WriteAsync(key, value);
        }));
    }

    [SimulatedFact]
    public async Task A_voter_that_starts_or_is_frozen_is_not_passed_over()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[2].Gateway.WriteAsync("k", "v");
        cluster[1].Process.IsFrozen = true;
        await cluster[0].KillAsync();
        await Claim.WithinAsync(3, () => cluster[2].Gateway.Status.Silent.Count() == 2, "n2 counts as down");
        await IsRefusedAsync();

        await cluster[1].KillAsync();
        cluster[1].Host.DiskHangs = true;
        var start = cluster[1].StartAsync();
        await Claim.PassAsync(0.01);
        await IsRefusedAsync();
        cluster[1].Host.DiskHangs = false;
        await start;
        Assert.Equal("v", await cluster[2].Gateway.ReadAsync("k"));

        Task IsRefusedAsync() =>
            cluster[2].Changes.RecoverAsync(Shard, confirmed: true, TimeSpan.Zero).EndsAsync(ChangeCode.Refused, "runs and does not say");
    }

    [SimulatedFact]
    public async Task A_confirmation_counts_only_for_the_survivors_that_were_shown()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.WriteAsync("k", "v");
        await LoseTwoAsync(cluster);
        var shown = (await cluster[2].Changes.RecoverAsync(Shard, confirmed: false, ChangeTimeout)).Shards[0].Plan;
        await cluster[2].KillAsync();
        await cluster[0].StartAsync();
        var changes = cluster[0].Changes;
        await changes.RecoverAsync(Shard, confirmed: true, ChangeTimeout, shown)
            .EndsAsync(ChangeCode.Refused, "no longer those that were shown");
        shown = (await changes.RecoverAsync(Shard, confirmed: false, ChangeTimeout)).Shards[0].Plan;
        await changes.RecoverAsync(Shard, confirmed: true, ChangeTimeout, shown).EndsAsync(ChangeCode.Done);
    }

    [SimulatedTheory(Seeds = "1"), InlineData(false), InlineData(true), Trait("Hazard", "72")]
    public async Task What_clients_hold_of_lost_writes_fits_nothing_afterwards(bool losesPower)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var survivor = cluster[2];
        var kept = await PutAsync(cluster[0], "kept", 1);
        _ = await PutAsync(cluster[0], "lock", 1); // A disk knows that a write is committed when it stores the next one.
        await Claim.PassAsync(0.01);
        await survivor.KillAsync(losesPower);
        await using var watch = await WatchLog.StartAsync(cluster[0].Watches);
        var held = await PutAsync(cluster[0], "lock", 10);
        await Claim.WithinAsync(0.1, () => watch.Events.Count == 10, "the lost writes were watched");
        var cursor = await watch.StopAsync();

        await cluster.InTurnAsync(static node => node.KillAsync(), 0, 1);
        await survivor.StartAsync();
        var recovered = await survivor.Changes.RecoverAsync(Shard, confirmed: true, ChangeTimeout);
        Assert.Equal(ChangeCode.Done, recovered.Code);
        Assert.DoesNotContain("may be reused", recovered.Shards[0].Detail, StringComparison.Ordinal);
        Assert.All(await PutAsync(survivor, "lock", 30), version => Assert.True(held.Max().CompareTo(version) < 0, $"{version}"));
        foreach (var swap in held.Select(static old => Command.CompareAndSwap(Bytes("lock"), old, Bytes("stolen"))))
        {
            Assert.Equal(ResultCode.VersionMismatch, (await survivor.Gateway.ExecuteAsync(swap, CallOptions.Default)).Result.Code);
        }

        Assert.Equal(kept[0], (await survivor.Gateway.GetAsync(Bytes("kept"), CallOptions.Default)).Result.Version);
        Assert.Equal(WatchOutcome.Compacted, (await survivor.Watches.OpenAsync(new WatchRequest(default, cursor), default)).Outcome);
        await using var anew = await WatchLog.StartAsync(survivor.Watches);
        await survivor.Gateway.WriteAsync("lock", "last");
        await Claim.WithinAsync(0.01, () => anew.Events.Count == 1, "a new watch sees what follows");
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData(ShardMode.Sync), InlineData(ShardMode.Chain), InlineData(ShardMode.Quorum), InlineData(ShardMode.Async)]
    public async Task In_every_mode_the_survivor_serves_what_it_holds_and_takes_writes(ShardMode mode)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: options => options with { Mode = mode });
        await cluster[2].Gateway.WriteAsync("k", "v");
        await LoseTwoAsync(cluster);
        await cluster[2].Changes.RecoverAsync(Shard, confirmed: true, ChangeTimeout).EndsAsync(ChangeCode.Done);
        await cluster[2].Gateway.WriteAsync("other", "w");
        Assert.Equal("v", await cluster[2].Gateway.ReadAsync("k", CallOptions.Default with { Stale = mode == ShardMode.Async }));
    }

    [SimulatedFact]
    public async Task A_survivor_that_still_counts_on_its_dead_leader_is_not_taken_for_a_recovered_shard()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(Shard);
        var survivor = cluster[(leader + 1) % 3];
        await cluster.InTurnAsync(static node => node.KillAsync(losesPower: true), leader, (leader + 2) % 3);

        await survivor.Changes.RecoverAsync(Shard, confirmed: true, TimeSpan.Zero).EndsAsync(ChangeCode.Refused);
        await survivor.Changes.RecoverAsync(Shard, confirmed: true, TimeSpan.FromSeconds(5)).EndsAsync(ChangeCode.Done);
        await survivor.Gateway.WriteAsync("k", "v");
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_shard_is_recovered_if_only_the_new_voters_of_its_joint_configuration_have_lost_their_majority()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].Gateway.WriteAsync("k", "v");
        var added = await cluster.JoinThroughAsync(0);
        await Claim.PassAsync(0.1);
        cluster.World.Stepped += PartitionBeforeTheCommit;
        await cluster[0].Changes.AddNodeAsync(added.Options.NodeId, added.Rpc, ShardChoice.All, TimeSpan.FromSeconds(2));
        cluster.World.Stepped -= PartitionBeforeTheCommit;
        Assert.Equal(Standing.Voter, Assert.Single(added.Gateway.Status.Local).Standing);
        await cluster.InTurnAsync(static node => node.KillAsync(), 2, 3);
        await Claim.ThroughoutAsync(3, () => cluster.LeaderOf(Shard) < 0, "two of the four new voters elect nobody");

        await cluster[0].Changes.RecoverAsync(Shard, confirmed: true, ChangeTimeout).EndsAsync(ChangeCode.Done);
        Assert.Equal("v", await cluster[0].Gateway.ReadAsync("k"));

        // n3 never gets the joint configuration. n4 gets it, but is partitioned before it has synced and acknowledged the entry.
        void PartitionBeforeTheCommit(object? sender, EventArgs args)
        {
            if (added.Gateway.Status.Local is [var replica])
            {
                cluster.Isolate(replica.Standing == Standing.Voter ? 3 : 2);
            }
        }
    }

    /// <summary>Kills n1 and n2 once n3 has all writes. There is nothing to recover until n3 has noticed that nobody leads.</summary>
    private static async Task LoseTwoAsync(SimulatedCluster cluster)
    {
        await Claim.PassAsync(0.1);
        await cluster.InTurnAsync(static node => node.KillAsync(), 0, 1);
        await Claim.WithinAsync(1, () => cluster[2].Gateway.Status.Local.All(static replica => replica.Leader.IsNone), "nobody leads");
    }

    private static async Task<List<Data.Version>> PutAsync(WholeNode node, string key, int times)
    {
        var results = new List<CommandResult>();
        while (results.Count < times)
        {
            results.Add((await node.Gateway.PutAsync(key, $"{results.Count}")).Result);
            Assert.Equal(ResultCode.Ok, results[^1].Code);
        }

        return results.ConvertAll(static result => result.Version);
    }
}
