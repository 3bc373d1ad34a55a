using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using static Flotilla.Node.Tests.Redis.OneRedisTests;
using static Flotilla.Simulation.WholeNodes.GatewayText;

namespace Flotilla.Node.Tests;

/// <summary>
/// Transactions that need the same keys wait in a queue. A deadlock would show as a wait of one timeout, which is a second.
/// </summary>
public sealed class ContendedTransactionTests
{
    private static readonly string[] Keys = [.. Enumerable.Range(0, 10).Select(static i => $"m{i}")];

    [SimulatedFact(Seeds = "1"), Slow]
    public Task Those_of_one_gateway_meet_no_conflict() => CountAsync(gateways: 1, keysOfEach: 4, mostConflicts: 0);

    [SimulatedFact(Seeds = "1"), Slow]
    public Task The_same_keys_in_any_order_meet_few_conflicts_through_several_gateways() =>
        CountAsync(gateways: 3, keysOfEach: 10, mostConflicts: 30);

    [SimulatedFact(Seeds = "1"), Slow]
    public Task Overlapping_keys_meet_few_conflicts_through_several_gateways() => CountAsync(gateways: 3, keysOfEach: 3, mostConflicts: 30);

    [SimulatedFact(Seeds = "1..10"), Slow]
    public async Task Redis_commands_of_all_kinds_take_turns()
    {
        var cluster = await StartAsync();
        var all = string.Join(' ', Keys);
        string[][] requests =
        [
            [$"MSET {string.Join(" 1 ", Keys)} 1"], [$"DEL {all}"], [$"MGET {all}"], ["COPY m0 m1 REPLACE"], ["COPY m1 m0 REPLACE"],
            ["INCR m2"], .. Keys[..2].Select(static key => new[] { $"EVAL return(redis.call('incr',KEYS[1])) 1 {key}" }),
            ["MULTI", .. Keys.Select(static key => $"INCR {key}").Reverse(), "EXEC"],
        ];
        await Task.WhenAll(Enumerable.Range(0, 27).Select(async number =>
        {
            using var client = await cluster.RedisToAsync(number / requests.Length);
            for (var round = 0; round < 5; round++)
            {
                var reply = CallAsync(client, requests[number % requests.Length]);
                await reply.TakesAtMost(0.9);
                Assert.DoesNotContain("-", await reply, StringComparison.Ordinal);
            }
        }));

        // Of the 135 requests, 90 have keys of several shards. Depending on the seed, up to half of these lose once.
        Assert.InRange(await ConflictsAsync(cluster), 0, 45);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_queue_that_takes_longer_than_the_timeout_of_an_attempt_keeps_moving()
    {
        var cluster = await StartAsync();
        cluster.World.Network.Latency = TimeSpan.FromMilliseconds(20);
        var codes = Task.WhenAll(Enumerable.Range(0, 48).Select(i => IncrementAsync(cluster[i % 3], Keys, timeoutMs: 30_000)));
        await codes.TakesAtMost(48 * 0.32); // Each may take four commits, of four messages in a row.
        Assert.All(await codes, static code => Assert.Equal(ResultCode.Ok, code));
        Assert.InRange(await ConflictsAsync(cluster), 0, 2 * 48);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_gateway_that_dies_with_a_long_line_delays_the_others_only_once()
    {
        var cluster = await StartAsync();
        var survivor = cluster.LeaderOf(new ShardId(1));
        var dying = cluster[(survivor + 1) % 3];
        var lost = Enumerable.Range(0, 30).Select(_ => IncrementAsync(dying, Keys)).ToArray();
        var others = Task.WhenAll(Enumerable.Range(0, 30).Select(_ => IncrementAsync(cluster[survivor], Keys)));
        await lost[3];
        await dying.KillAsync(losesPower: true);
        await others.TakesAtMost(3);
        Assert.All(await others, static code => Assert.Equal(ResultCode.Ok, code));
        Assert.Single((await CountsAsync(cluster[survivor])).Distinct());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Those_whose_time_ends_in_the_line_are_refused_and_write_nothing()
    {
        var cluster = await StartAsync();
        var codes = Task.WhenAll(Enumerable.Range(0, 500).Select(_ => IncrementAsync(cluster[0], Keys, timeoutMs: 200)));
        await codes.TakesAtMost(0.2);
        Assert.Equal([ResultCode.Ok, ResultCode.NoQuorum], (await codes).Distinct());
        var written = (await codes).Count(static code => code == ResultCode.Ok);
        Assert.All(await CountsAsync(cluster[0]), count => Assert.Equal(written, count));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_line_that_waits_for_a_silent_shard_holds_up_nobody_who_does_not_need_it()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3, replicas: 1);
        var node = cluster[cluster.LeaderOf(new ShardId(2))];
        await node.TouchAllAsync();
        cluster.World.Network.Hold(node.Host, cluster[cluster.LeaderOf(new ShardId(1))].Host);
        var stuck = Task.WhenAll(Enumerable.Range(0, 20).Select(_ => IncrementAsync(node, [node.AccountIn(2), node.AccountIn(1)])));
        var other = IncrementAsync(node, [node.AccountIn(3), node.AccountIn(2)]);
        await other.TakesAtMost(0.6);
        Assert.Equal(ResultCode.Ok, await other);
        await stuck;
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Waiting_MSETs_share_a_commit_and_watchers_get_each_once_although_a_leader_dies()
    {
        var cluster = await StartAsync();
        await using var log = await WatchLog.StartAsync(cluster[0].Watches, "m");
        var clients = Task.WhenAll(Enumerable.Range(0, 30).Select(async client =>
        {
            for (var round = 0; round < 10; round++)
            {
                Assert.Equal(ResultCode.Ok, await SetAllAsync(cluster[client % 2], $"{client}.{round}"));
            }
        }));
        await Claim.WithinAsync(1, () => log.Events.Count > 500, "some are written");
        await cluster[2].KillAsync();
        await clients;
        await Claim.WithinAsync(2, () => log.Events.Count == 300 * Keys.Length, "each write has its events");

        var histories = log.Events.GroupBy(static one => Text(one.Key), StringComparer.Ordinal).ToList();
        var values = histories[0].Select(static one => Text(one.Value)).Distinct(StringComparer.Ordinal).ToList();
        foreach (var history in histories)
        {
            var versions = history.Select(static one => one.Version).ToList();
            Assert.Equal(values, history.Select(static one => Text(one.Value)), StringComparer.Ordinal);
            Assert.Equal(versions.Distinct().Order(), versions);
            Assert.InRange(versions.DistinctBy(static version => version.Counter).Count(), 10, 60);
            var stored = (await cluster[0].Gateway.GetAsync(Bytes(history.Key), CallOptions.Default)).Result;
            Assert.Equal((values[^1], versions[^1]), (Text(stored.Value), stored.Version));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task An_MSET_that_is_refused_fails_alone()
    {
        var cluster = await SimulatedCluster.StartAsync(
            1, replicas: 1, change: static options => options with { Replica = options.Replica with { MaxValueBytes = 1024 } });
        string[] values = ["a", "b", new string('c', 2000), "d"];
        var codes = await Task.WhenAll(values.Select(value => SetAllAsync(cluster[0], value)));
        Assert.Equal([ResultCode.Ok, ResultCode.Ok, ResultCode.TooLarge, ResultCode.Ok], codes);
        Assert.Equal(0, await ConflictsAsync(cluster));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_waiting_MSET_whose_result_is_forgotten_does_not_run_again()
    {
        var sessions = SessionTerms.Default with { IdleMs = 2000 };
        var cluster = await SimulatedCluster.StartAsync(
            3, replicas: 1, change: options => options with { Replica = options.Replica with { Sessions = sessions } });
        var anchor = cluster[cluster.LeaderOf(new ShardId(1))];
        var node = cluster[cluster.LeaderOf(new ShardId(2))];
        string[] keys = [node.AccountIn(1), node.AccountIn(2)];
        await node.TouchAllAsync();
        cluster.World.Network.Latency = TimeSpan.FromMilliseconds(100);

        var codes = Task.WhenAll(SetAsync(node, keys, "first", timeoutMs: 30_000), SetAsync(node, keys, "waited", timeoutMs: 30_000));
        await Claim.WithinAsync(2, async () => await anchor.Gateway.ReadAsync(keys[0]) == "waited", "the second is decided");
        cluster.Isolate(cluster.LeaderOf(new ShardId(2)));
        cluster.World.Network.Reset(node.Host, anchor.Host);
        for (var second = 0; second < 5; second++)
        {
            await anchor.Gateway.WriteAsync(keys[0], "later");
            await Claim.PassAsync(1);
        }

        cluster.World.Network.HealAll();
        Assert.Equal([ResultCode.Ok, ResultCode.SessionExpired], await codes);
        Assert.Equal("later", await anchor.Gateway.ReadAsync(keys[0]));
    }

    private static Task<ResultCode> SetAllAsync(WholeNode node, string value) => SetAsync(node, Keys, value, timeoutMs: 0);

    private static async Task<ResultCode> SetAsync(WholeNode node, string[] keys, string value, int timeoutMs)
    {
        ReadOnlyMemory<byte>[] arguments = [Bytes("MSET"), .. keys.SelectMany(key => new[] { Bytes(key), Bytes(value) })];
        var batch = RedisBatch.Of([arguments], [], new BatchHead(BatchForm.Transaction, default));
        return (await node.Gateway.ExecuteAsync(batch, CallOptions.Default with { TimeoutMs = timeoutMs })).Result.Code;
    }

    private static async Task<SimulatedCluster> StartAsync()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 5);
        foreach (var node in cluster.Nodes())
        {
            await node.TouchAllAsync();
            await Claim.PassAsync(0.05);
        }

        return cluster;
    }

    // 30 clients make 150 transactions.
    private static async Task CountAsync(int gateways, int keysOfEach, int mostConflicts)
    {
        var cluster = await StartAsync();
        await Task.WhenAll(Enumerable.Range(0, 30).Select(async client =>
        {
            var random = new Random(client);
            var keys = Keys.ToArray();
            for (var round = 0; round < 5; round++)
            {
                random.Shuffle(keys);
                var code = IncrementAsync(cluster[client % gateways], keys[..keysOfEach]);
                await code.TakesAtMost(0.9);
                Assert.Equal(ResultCode.Ok, await code);
            }
        }));
        Assert.Equal(150 * keysOfEach, (await CountsAsync(cluster[0])).Sum());
        Assert.InRange(await ConflictsAsync(cluster), 0, mostConflicts);
    }

    private static async Task<ResultCode> IncrementAsync(WholeNode node, string[] keys, int timeoutMs = 0)
    {
        var batch = Command.Atomic([.. keys.Select(static key => Command.Increment(Bytes(key), 1))]);
        return (await node.Gateway.ExecuteAsync(batch, CallOptions.Default with { TimeoutMs = timeoutMs })).Result.Code;
    }

    private static Task<int[]> CountsAsync(WholeNode node) => Task.WhenAll(Keys.Select(async key =>
        int.Parse((await node.Gateway.GetAsync(Bytes(key), CallOptions.Default)).Result.Value.Span, provider: null)));

    private static async Task<long> ConflictsAsync(SimulatedCluster cluster)
    {
        await Claim.PassAsync(0.3);
        return cluster.Nodes().SelectMany(static node => node.Gateway.Status.Local).Sum(static one => one.Transactions?.Conflicts ?? 0);
    }
}
