using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>A wrong clock does no lasting damage. Nodes compare their clocks every 2 s, and an idle loop notices that within 1 s.</summary>
[Trait("Hazard", "107")]
public sealed class ShardTimeTests
{
    private const double CorrectionSeconds = 3.1;
    private const long HourMs = 3_600_000;
    private const int Keys = 20;

    private static readonly TimeSpan Day = TimeSpan.FromDays(1);

    private static long NowMs => Machine.Current.GetUtcNow().ToUnixTimeMilliseconds();

    [SimulatedTheory(Seeds = "1"), Slow]
    [InlineData(ShardMode.Raft, true, 1), InlineData(ShardMode.Raft, true, -1), InlineData(ShardMode.Raft, false, 1)]
    [InlineData(ShardMode.Raft, false, -1), InlineData(ShardMode.Sync, true, 1), InlineData(ShardMode.Chain, false, 1)]
    public async Task One_wrong_clock_among_three_changes_nothing_for_clients(ShardMode mode, bool isLeader, int days)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await cluster[0].SwitchAsync(mode);
        var wrong = isLeader ? cluster.Roles().Leader : cluster.Roles().Third;
        var endMs = NowMs + HourMs;
        await RequestAsync(wrong, $"SET old v PXAT {endMs}");
        wrong.Host.ClockOffset = days * Day;
        foreach (var seconds in new[] { 0, 8 })
        {
            await Claim.PassAsync(seconds);
            await AssertEndsAsync(cluster, "old", endMs);
            await AssertRightTimeAsync(wrong);
            Assert.Equal("v", await wrong.Gateway.ReadAsync("old", Steps.OwnReplica));
            var gatewayTime = (await RequestAsync(wrong, "TIME")).Split('$', ' ')[1];
            Assert.InRange(long.Parse(gatewayTime) - (NowMs / 1000), -1, 0);
        }

        // The wrong node neither shows a record for too long, nor loses one when it starts again.
        await RequestAsync(wrong, "SET brief v PX 100");
        await Claim.PassAsync(0.1);
        Assert.Null(await wrong.Gateway.ReadAsync("brief", Steps.OwnReplica));
        await wrong.StopAsync();
        await wrong.StartAsync();
        await Claim.PassAsync(3);
        await AssertEndsAsync(cluster, "old", endMs);
        Assert.DoesNotContain(cluster.Nodes(), static node => node.Warns("The time of shard"));
    }

    [SimulatedTheory(Seeds = "1"), InlineData(1, 1), InlineData(1, -1), InlineData(3, 1), InlineData(3, -1)]
    public async Task After_all_clocks_were_wrong_absolute_times_are_right_and_lifetimes_are_kept(int nodes, int days)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes, shards: 1, replicas: nodes);
        await RequestAsync(cluster[0], "SET before v EX 3600");
        await Claim.PassAsync(2.1);
        await SetClocksAsync(cluster, days * Day);
        await RequestAsync(cluster[0], "SET during v EX 3600");
        var writtenMs = NowMs;
        await SetClocksAsync(cluster, TimeSpan.Zero);

        await AssertRightTimeAsync(cluster[0]);
        Assert.InRange(await NumberAsync(cluster[0], "PEXPIRETIME during") - writtenMs, HourMs - 20, HourMs);
        Assert.InRange(await NumberAsync(cluster[0], "TTL before"), 3591, 3592);
        Assert.True(cluster.Log.Has(2111, $"were set {(days > 0 ? "forward" : "back")} by 24 hours"));
    }

    [SimulatedTheory(Seeds = "1"), InlineData(-1), InlineData(1)]
    public async Task A_follower_that_was_down_while_all_clocks_were_set_keeps_all_lifetimes_if_it_leads_right_after_its_start(int days)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, follower) = (cluster.Roles().Leader, cluster.Roles().Third);
        await RequestAsync(leader, "SET k v EX 3600");
        var writtenMs = NowMs;
        await Claim.PassAsync(1);
        await follower.StopAsync();
        follower.Host.ClockOffset = days * Day;
        await SetClocksAsync(cluster, days * Day);
        await Claim.PassAsync(30);

        await follower.StartAsync();
        await leader.Changes.TransferAsync(new ShardId(1), follower.Options.NodeId, MembershipSteps.ChangeTimeout).IsDoneAsync();
        await Claim.PassAsync(1);
        Assert.InRange(await NumberAsync(follower, "PTTL k") - (writtenMs + HourMs - NowMs), -100, 100);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Expiry_times_stay_in_moves_transactions_restarts_and_register_modes_although_the_offsets_of_shards_differ()
    {
        var cluster = await StartWithOffsetAsync();
        var endMs = NowMs + HourMs;
        await ForAllKeysAsync(key => RequestAsync(cluster[0], $"SET k{key} v PXAT {endMs}"));

        await cluster[0].AddShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Growing, 1, 2);
        Assert.Equal(2, cluster[0].Replicas.Select(static replica => replica.Ownership.Time.OffsetMs).Distinct().Count());
        await ForAllKeysAsync(key => RequestAsync(cluster[0], $"RENAME k{key} r{key}"));
        await ForAllKeysAsync(key => AssertEndsAsync(cluster, $"r{key}", endMs));

        await Task.WhenAll(cluster.Nodes().Select(static node => node.StopAsync()));
        await StartAllAsync(cluster);
        await cluster[0].RemoveShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Growing, 1);
        await ForAllKeysAsync(key => AssertEndsAsync(cluster, $"r{key}", endMs));

        await cluster[0].SwitchAsync(ShardMode.Quorum);
        Assert.Equal(endMs, (await cluster[0].Gateway.GetAsync(Bytes("r0"), CallOptions.Default)).Result.ExpiresAtMs);
        await cluster[0].Gateway.ExecuteAsync(Command.Put(Bytes("q"), Bytes("v"), HourMs), CallOptions.Default);
        await cluster[0].SwitchAsync(ShardMode.Raft);
        Assert.InRange(await NumberAsync(cluster[0], "TTL q"), 3599, 3600);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Hash_fields_keep_their_expiry_times_in_a_move_although_the_offsets_of_shards_differ()
    {
        var cluster = await StartWithOffsetAsync();
        var endMs = NowMs + HourMs;
        await ForAllKeysAsync(key => RequestAsync(cluster[0], $"HSETEX k{key} PXAT {endMs} FIELDS 1 long v"));
        await ForAllKeysAsync(key => RequestAsync(cluster[0], $"HSETEX k{key} EX 6 FIELDS 1 short v"));

        await cluster[0].AddShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Growing, 1, 2);
        Assert.Equal(2, cluster[0].Replicas.Select(static replica => replica.Ownership.Time.OffsetMs).Distinct().Count());
        await ForAllKeysAsync(async key => Assert.Equal(2, await NumberAsync(cluster[0], $"HLEN k{key}")));
        await Claim.PassAsync(6);
        await ForAllKeysAsync(async key =>
        {
            Assert.Equal($"*[:{endMs} :-2]", await RequestAsync(cluster[0], $"HPEXPIRETIME k{key} FIELDS 2 long short"));
            var stored = await cluster[0].Gateway.GetAsync(Bytes($"k{key}"), CallOptions.Default);
            Assert.Equal(1, Flotilla.Redis.Collections.Root.Read(stored.Result.Value)!.Value.Length);
        });
    }

    [SimulatedFact, Slow]
    public async Task A_new_shard_whose_first_voter_has_a_wrong_clock_ends_no_record_that_moves_there()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: Steps.WithoutBootstrapId);
        await cluster[0].Changes.FinishUpgradeAsync(MembershipSteps.ChangeTimeout).IsDoneAsync();
        var endMs = NowMs + HourMs;
        await ForAllKeysAsync(key => RequestAsync(cluster[0], $"SET k{key} v PXAT {endMs}"));
        cluster[0].Host.ClockOffset = Day;
        await cluster[0].AddShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Growing, 1, 2);
        await ForAllKeysAsync(async key => Assert.InRange(await NumberAsync(cluster[1], $"PEXPIRETIME k{key}") - endMs, -20, 20));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_write_that_had_ended_before_the_clocks_were_set_back_is_not_executed_again_after_its_slot_has_moved()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var untilMs = NowMs + 1000;
        async Task IncrementAsync(int key, ResultCode code)
        {
            var once = new WriteIdentity.ByKey(Bytes("id"), default, untilMs);
            var increment = Command.Increment(Bytes($"k{key}"), 1) with { WriteIdentity = once };
            Assert.Equal(code, (await cluster[0].Gateway.ExecuteAsync(increment, CallOptions.Default)).Result.Code);
        }

        await ForAllKeysAsync(key => IncrementAsync(key, ResultCode.Ok));
        await Claim.PassAsync(2);
        await SetClocksAsync(cluster, TimeSpan.FromMinutes(-10));
        await cluster[0].AddShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Growing, 1, 2);
        await ForAllKeysAsync(key => IncrementAsync(key, ResultCode.KeyExpired));
    }

    [SimulatedTheory, Slow, InlineData(3), InlineData(0), InlineData(30)]
    public async Task Records_expire_while_a_cluster_is_down_for_three_days_whatever_one_clock_says(int daysOfFirstNode)
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        await RequestAsync(cluster[0], "SET short v EX 86400");
        await RequestAsync(cluster[0], "SET long v EX 345600");
        foreach (var node in cluster.Nodes())
        {
            await node.KillAsync(losesPower: true);
            node.Host.ClockOffset = Day * (node == cluster[0] ? daysOfFirstNode : 3);
        }

        await StartAllAsync(cluster);
        await Claim.PassAsync(1);
        foreach (var node in cluster.Nodes())
        {
            Assert.Null(await node.Gateway.ReadAsync("short", Steps.OwnReplica));
            Assert.Null(await node.Gateway.ReadAsync("short"));
            Assert.InRange(await NumberAsync(node, "TTL long"), 86_395, 86_400);
        }
    }

    // The clocks were a day ahead, and have been corrected. The shard's log time has stayed ahead.
    private static async Task<SimulatedCluster> StartWithOffsetAsync()
    {
        var cluster = SimulatedCluster.Make(3, shards: 1);
        Enumerable.Range(0, cluster.Count).ToList().ForEach(node => cluster[node].Host.ClockOffset = Day);
        await StartAllAsync(cluster);
        await cluster[0].Gateway.WriteAsync("other", "v");
        await SetClocksAsync(cluster, TimeSpan.Zero);
        return cluster;
    }

    private static async Task StartAllAsync(SimulatedCluster cluster)
    {
        await Task.WhenAll(Enumerable.Range(0, cluster.Count).Select(node => cluster[node].StartAsync()));
        await Claim.WithinAsync(3, cluster.HasLeaders, "the cluster serves again");
    }

    private static Task SetClocksAsync(SimulatedCluster cluster, TimeSpan offset)
    {
        Array.ForEach(cluster.Nodes(), node => node.Host.ClockOffset = offset);
        return Claim.PassAsync(CorrectionSeconds);
    }

    private static async Task ForAllKeysAsync(Func<int, Task> step)
    {
        for (var key = 0; key < Keys; key++)
        {
            await step(key);
        }
    }

    private static async Task AssertEndsAsync(SimulatedCluster cluster, string key, long endMs)
    {
        foreach (var node in cluster.Nodes())
        {
            Assert.Equal(endMs, (await node.Gateway.GetAsync(Bytes(key), CallOptions.Default)).Result.ExpiresAtMs);
            Assert.Equal(endMs, await NumberAsync(node, $"PEXPIRETIME {key}"));
            Assert.InRange(endMs - await NumberAsync(node, $"PTTL {key}") - NowMs, -20, 20);
        }
    }

    private static async Task AssertRightTimeAsync(WholeNode node)
    {
        var endMs = NowMs + HourMs;
        foreach (var command in new[] { $"SET now v PXAT {endMs}", $"PEXPIREAT now {endMs}", $"GETEX now PXAT {endMs}" })
        {
            await RequestAsync(node, command);
            Assert.InRange(endMs - await NumberAsync(node, "PTTL now") - NowMs, -20, 20);
            Assert.Equal(endMs, await NumberAsync(node, "PEXPIRETIME now"));
        }

        Assert.InRange(await NumberAsync(node, "EVAL return(redis.call('TIME')[1]+0) 1 now") - (NowMs / 1000), -1, 0);
        Assert.InRange(long.Parse((await RequestAsync(node, $"XADD stream{endMs} * f v"))[1..^2]) - NowMs, -20, 20);
    }

    private static async Task<long> NumberAsync(WholeNode node, string command) => long.Parse((await RequestAsync(node, command))[1..]);

    private static async Task<string> RequestAsync(WholeNode node, string command)
    {
        using var redis = await RedisConnection.OpenAsync(node.Options.Resp!.Value);
        var reply = await redis.CallAsync(command.Split(' '));
        Assert.True(reply is [not '-', ..], $"{command} gets {reply}");
        return reply!;
    }
}
