using Flotilla.Node.Access;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Redis;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Clients that wait for elements.</summary>
public sealed class BlockingTests
{
    private SimulatedCluster _cluster = null!;
    private RedisConnection _other = null!;
    private int _leader;

    [SimulatedFact(Seeds = "1")]
    public async Task Waiters_at_nodes_with_and_without_a_replica_cost_no_writes_and_are_served_in_order()
    {
        await StartAsync();
        _ = await _cluster.JoinThroughAsync(0);
        var first = await _cluster.RedisToAsync(3);
        await Claim.PassAsync(1);
        Assert.Equal("+OK", await CallAsync(first, "SELECT 1"));
        var before = await LastIndexAsync();
        RedisConnection[] waiters = [await BlockAsync(first, "BLPOP q 0"), .. await BlockManyAsync(6, "BLPOP none q 0", static i => i % 3)];
        await Claim.PassAsync(45);
        Assert.Equal(before, await LastIndexAsync());
        Assert.Equal(":7", await CallAsync("RPUSH q 0 1 2 3 4 5 6"));
        await GetInOrderAsync(waiters, seconds: 0.1);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Each_blocking_command_is_woken_by_any_change_that_gives_it_an_answer()
    {
        await StartAsync();
        (string Before, string Wait, string InVain, string Wake, string Reply)[] stories =
        [
            ("PING", "BRPOP q q 0", "MULTI, RPUSH q a, DEL q, EXEC", "RPUSH x a b, RENAME x q", "*[$q $b]"),
            ("PING", "BLMOVE q x LEFT LEFT 0", "SET q 1, RPUSH x b", "DEL q, RPUSH q a", "$a"),
            ("SET x 1", "BRPOPLPUSH q x 0", "PING", "RPUSH q a", "-WRONGTYPE"),
            ("PING", "BLMPOP 0 2 x q LEFT COUNT 2", "PING", "MULTI, RPUSH q a, RPUSH q b c, EXEC", "*[$q *[$a $b]]"),
            ("PING", "BZPOPMIN q 0", "RPUSH q a, DEL q", "ZADD q 2 b 1 a", "*[$q $a $1]"),
            ("PING", "BZPOPMAX q 0", "PING", "ZADD x 2 b 1 a, ZUNIONSTORE q 1 x", "*[$q $b $2]"),
            ("PING", "BZMPOP 0 1 q MIN", "PING", "EVAL redis.call('zadd','q',1,'a') 0", "*[$q *[*[$a $1]]]"),
            ("XADD q 5 f v", "XREAD BLOCK 0 STREAMS x q $ $", "DEL q, XADD q 4 f v", "XADD q 6 f v", "*[*[$q *[*[$6-0 *[$f $v]]]]]"),
            ("PING", "XREAD BLOCK 0 STREAMS q +", "MULTI, XADD q 1 f v, XDEL q 1, EXEC", "XADD q 2 f v", "*[*[$q *[*[$2-0 *[$f $v]]]]]"),
            (
                "XADD q 1 f v, XGROUP CREATE q g $", "XREADGROUP GROUP g c BLOCK 0 STREAMS q >", "XGROUP CREATE q h 0",
                "XGROUP SETID q g 0", "*[*[$q *[*[$1-0 *[$f $v]]]]]"),
            ("XGROUP CREATE q g $ MKSTREAM", "XREADGROUP GROUP g c BLOCK 0 STREAMS q >", "PING", "PEXPIRE q 5", "-NOGROUP"),
        ];
        foreach (var (before, wait, inVain, wake, reply) in stories)
        {
            _ = await CallAsync($"DEL q x, {before}");
            using var waiter = await BlockAsync(2, wait);
            var answer = waiter.ReadAsync();
            _ = await CallAsync(inVain);
            var index = await LastIndexAsync();
            await Claim.PassAsync(0.6);
            Assert.Equal((wait, false, index), (wait, answer.IsCompleted, await LastIndexAsync()));
            _ = await CallAsync(wake);
            await answer.TakesAtMost(0.3);
            Assert.Equal(reply, Shown(await answer));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_wait_ends_by_its_timeout_or_by_CLIENT_UNBLOCK_and_later_commands_follow_it()
    {
        await StartAsync();
        Assert.Equal("+OK -WRONGTYPE -ERR -ERR _", await CallAsync("SET s 1, BLPOP q s 0, BLPOP q -1, BLMOVE q x UP UP 0, BLPOP q 0.001"));
        Assert.Equal("+OK +QUEUED *[_] :2", await CallAsync("MULTI, BLPOP q 0, EXEC, RPUSH q a b"));
        var (index, began) = (await LastIndexAsync(), _cluster.World.Now);
        Assert.Equal("*[$q $a] *[$q $b] _", await CallAsync("BLPOP q 0.001, BLPOP q 0, BLPOP q 50"));
        Assert.InRange((_cluster.World.Now - began).TotalSeconds, 50, 50.1);
        Assert.Equal(index + 2, await LastIndexAsync());

        using var waiter = await ConnectAsync(1);
        var id = (await CallAsync(waiter, "CLIENT ID"))[1..];
        await BlockAsync(await BlockAsync(await BlockAsync(waiter, "BLPOP q 0"), "BLPOP q 0"), "PING");
        Assert.Matches("(?s)flags=b .*blocked_clients:1", await CallAsync($"CLIENT LIST ID {id}, INFO clients"));
        Assert.Equal((":1", "_"), (await CallAsync($"CLIENT UNBLOCK {id}"), await waiter.ReadAsync()));
        Assert.Equal((":1", "-UNBLOCKED"), (await CallAsync($"CLIENT UNBLOCK {id} ERROR"), Shown(await waiter.ReadAsync())));
        Assert.Equal(("+PONG", ":0"), (await waiter.ReadAsync(), await CallAsync($"CLIENT UNBLOCK {id}")));
    }

    [SimulatedTheory(Seeds = "1"), InlineData("hangs up", 0.1), InlineData("stops", 0.1), InlineData("freezes", 0.7)]
    public async Task Waiters_that_are_gone_take_nothing_and_hold_up_the_next_only_briefly(string how, double seconds)
    {
        await StartAsync();
        var gone = await BlockManyAsync(10, "BLPOP q 0", static _ => 2);
        var next = await BlockAsync(0, "BLPOP q 0");
        Array.ForEach(how == "hangs up" ? gone : [], static waiter => waiter.Dispose());
        Node(2).Process.IsFrozen = how == "freezes";
        await (how == "stops" ? Node(2).StopAsync().TakesAtMost(0.9) : Task.CompletedTask);
        _ = await CallAsync("RPUSH q 0");
        await GetInOrderAsync([next], seconds);
        if (how == "freezes")
        {
            Node(2).Process.IsFrozen = false;
            await Claim.PassAsync(1);
            _ = await CallAsync("RPUSH q 0 1 2 3 4 5 6 7 8 9");
            await GetInOrderAsync(gone, 0.1);
        }
    }

    [Slow]
    [SimulatedTheory(Seeds = "1")]
    [InlineData("kill"), InlineData("partition"), InlineData("outage"), InlineData("move"), InlineData("chain")]
    public async Task Waiters_keep_their_order_and_get_no_error_while_the_shard_changes(string change)
    {
        await StartAsync();
        var waiters = await BlockManyAsync(6, "BLPOP q 0", i => change == "outage" ? 1 : 1 + (i % 2));
        var reader = await BlockAsync(1, "XREAD BLOCK 0 STREAMS s $");
        await ChangeAsync(change);
        Assert.Equal("$1-0", await CallAsync("XADD s 1 f v"));
        await Claim.PassAsync(1);
        Assert.Equal(":6", await CallAsync("RPUSH q 0 1 2 3 4 5"));
        await GetInOrderAsync(waiters, 0.1);
        Assert.Equal("*[*[$s *[*[$1-0 *[$f $v]]]]]", await reader.ReadAsync());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_leader_that_is_partitioned_does_not_say_that_a_queue_is_empty()
    {
        await StartAsync();
        var (early, late) = (await BlockAsync(0, "BLPOP q 0"), await ConnectAsync(0));
        _cluster.Isolate(_leader);
        var answer = CallAsync(late, "BLPOP q 0.01");
        Assert.Equal((":1", "-CLUSTERDOWN"), (await CallAsync("RPUSH q 0"), await answer));
        _cluster.World.Network.HealAll();
        await GetInOrderAsync([early], 3);
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData("kill"), InlineData("move")]
    public async Task Each_element_goes_to_one_busy_worker(string change)
    {
        await StartAsync();
        var workers = Task.WhenAll(Enumerable.Range(0, 6).Select(async i =>
        {
            var (worker, jobs) = (await ConnectAsync(1 + (i % 2)), new List<string>());
            while (await CallAsync(worker, i < 3 ? "BLPOP q 0" : "BLPOP q 0.01") is not "*[$q $end]" and var job)
            {
                jobs.AddRange(job == "_" ? [] : [job]);
            }

            return jobs;
        }));
        var (changed, pushed) = (Task.CompletedTask, 0);
        for (; pushed < 60 || !changed.IsCompleted; pushed += 2)
        {
            Assert.StartsWith(":", await CallAsync($"RPUSH q {pushed:D4} {pushed + 1:D4}"), StringComparison.Ordinal);
            await Claim.PassAsync((pushed > 60 ? 0.1 : 0.005) * _cluster.World.Random.NextDouble());
            changed = pushed == 20 ? ChangeAsync(change) : changed;
        }

        await changed;
        _ = await CallAsync("RPUSH q end end end end end end");
        Assert.Equal(
            Enumerable.Range(0, pushed).Select(static i => $"*[$q ${i:D4}]"),
            (await workers).SelectMany(static jobs => jobs).Order(StringComparer.Ordinal), StringComparer.Ordinal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Consumers_of_a_stream_on_disk_take_turns_and_leave_the_places_of_requests_to_others()
    {
        await StartAsync(static options => options with { Replica = options.Replica with { MaxCacheBytes = 2 << 10, MaxWaiting = 8 } });
        _ = await CallAsync(string.Concat(Enumerable.Range(1, 30).Select(static i => $"XADD s {i} f {i:D500}, ")) + "XGROUP CREATE s g $");
        var consumers = await BlockManyAsync(12, "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >", static i => i % 3);
        foreach (var (i, consumer) in consumers.Take(3).Index())
        {
            await Claim.PassAsync(15);
            Assert.Equal($"$31-{i}", await CallAsync("XADD s 31-* f v"));
            Assert.Equal($"*[*[$s *[*[$31-{i} *[$f $v]]]]]", await consumer.ReadAsync());
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_long_reply_arrives_and_a_register_mode_ends_the_wait_with_an_error()
    {
        await StartAsync(static options => options with { Replica = options.Replica with { MaxValueBytes = 40_000 } });
        var (waiters, job) = (await BlockManyAsync(2, "BLMPOP 0 1 q LEFT COUNT 3", static _ => 2), new string('j', 30_000));
        _ = await CallAsync($"RPUSH q {job} {job} {job}");
        Assert.Equal($"*[$q *[${job} ${job} ${job}]]", await waiters[0].ReadAsync());
        await Node(1).SwitchAsync(ShardMode.Quorum);
        var answer = waiters[1].ReadAsync();
        await answer.TakesAtMost(1);
        Assert.Matches("^-ERR .*mode", await answer);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_subscriber_that_may_have_missed_messages_gets_the_reply_of_its_pop_before_it_is_closed()
    {
        await StartAsync();
        using var worker = await ConnectAsync(0);
        _ = await CallAsync("RPUSH q a");
        _ = await CallAsync(worker, "HELLO 3, SUBSCRIBE news");
        _cluster.Isolate(_leader);
        await worker.SendAsync("BRPOP", "q", "0");
        await Claim.PassAsync(2);
        Assert.Equal(":0", await CallAsync("PUBLISH news missed"));
        await Claim.PassAsync(3);
        _cluster.World.Network.HealAll();
        Assert.Equal("*[$q $a]", await worker.ReadAsync());
        Assert.Null(await worker.ReadAsync());
    }

    /// <summary>Tokens need TLS or the loopback address, so the node has real sockets.</summary>
    [Fact]
    public async Task A_waiter_whose_permissions_have_ended_gets_no_element()
    {
        var folder = Directory.CreateTempSubdirectory("flotilla-blocking-");
        try
        {
            await using var node = await RealNode.StartAsync(folder, static o => o with { Auth = new AuthOptions(AuthMode.On) });
            await Eventually.IsTrueAsync(() => node.Access.State.IsKnown, "the node knows its users");
            var (users, timeout) = (new UserChanges(node.Access), TimeSpan.FromMinutes(1));
            using var waiter = await RedisConnection.OpenAsync(node.Resp!.Value);
            using var other = await RedisConnection.OpenAsync(node.Resp!.Value);
            foreach (var (name, client) in new[] { ("ann", waiter), ("bob", other) })
            {
                await users.SetAsync(name, [Permission.Parse("write", out _)!], timeout);
                Assert.Equal("+OK", await client.CallAsync("AUTH", (await users.AddTokenAsync(name, life: null, timeout)).Token!));
            }

            await waiter.WriteAsync("PING\r\nBLPOP q 0\r\n");
            Assert.Equal("+PONG", await waiter.ReadAsync()); // It is sent when the wait begins.
            await users.SetAsync("ann", [Permission.Parse("read", out _)!], timeout);
            Assert.Equal(":1 *[$q $a]", await CallAsync(other, "RPUSH q a, BLPOP q 0"));
            Assert.Equal(("-NOPERM", "-NOPERM"), (Shown(await waiter.ReadAsync()), await CallAsync(waiter, "BLPOP q 0")));
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    private static string? Shown(string? reply) => reply is ['-', ..] ? reply.Split(' ')[0] : reply;

    private static async Task<string> CallAsync(RedisConnection client, string commands)
    {
        var replies = new List<string?>();
        foreach (var command in commands.Split(", "))
        {
            replies.Add(Shown(await client.CallAsync(command.Split(' '))));
        }

        return string.Join(' ', replies);
    }

    private static async Task<RedisConnection> BlockAsync(RedisConnection client, string command)
    {
        await client.SendAsync(command.Split(' '));
        await Claim.PassAsync(0.05);
        return client;
    }

    private static async Task GetInOrderAsync(RedisConnection[] waiters, double seconds)
    {
        var replies = Task.WhenAll(waiters.Select(static waiter => waiter.ReadAsync()));
        await replies.TakesAtMost(seconds);
        Assert.Equal(waiters.Select(static (_, i) => $"*[$q ${i}]"), await replies, StringComparer.Ordinal);
    }

    private async Task StartAsync(Func<NodeOptions, NodeOptions>? change = null)
    {
        // The leader stays, since a handover would add an entry to the log.
        _cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: options =>
            (change?.Invoke(options) ?? options) with { RespDatabase = RedisDatabase.Named("1"), SpreadsLeaders = false });
        await Claim.PassAsync(1);
        _leader = _cluster.LeaderOf(new ShardId(1));
        _other = await ConnectAsync(1);
    }

    private async Task ChangeAsync(string change)
    {
        switch (change)
        {
            case "kill":
                await Node(0).KillAsync();
                break;
            case "partition":
                _cluster.Isolate(_leader);
                break;
            case "outage":
                await Task.WhenAll(Node(0).KillAsync(), Node(2).KillAsync());
                await Claim.PassAsync(25);
                await Node(2).StartAsync();
                await Claim.PassAsync(5);
                break;
            case "move":
                await Node(1).AddShardAsync(2);
                await _cluster.HaveSharesAsync(5, 1, 2);
                await Node(1).RemoveShardAsync(1);
                await _cluster.HaveSharesAsync(5, 2);
                break;
            default:
                await Node(1).SwitchAsync(ShardMode.Chain);
                break;
        }
    }

    // Nodes are counted from the first leader.
    private WholeNode Node(int node) => _cluster[(_leader + node) % 3];

    private Task<RedisConnection> ConnectAsync(int node) => _cluster.RedisToAsync((_leader + node) % 3);

    private async Task<ulong> LastIndexAsync()
    {
        await Claim.PassAsync(0.5);
        return Node(0).Replica().LastLogIndex.Value;
    }

    private Task<string> CallAsync(string commands) => CallAsync(_other, commands);

    private async Task<RedisConnection> BlockAsync(int node, string command) => await BlockAsync(await ConnectAsync(node), command);

    private async Task<RedisConnection[]> BlockManyAsync(int count, string command, Func<int, int> nodeOf)
    {
        var waiters = new RedisConnection[count];
        for (var i = 0; i < count; i++)
        {
            waiters[i] = await BlockAsync(nodeOf(i), command);
        }

        return waiters;
    }
}
