using Flotilla.Node.Tests.Clusters;
using Flotilla.Node.Tests.Quotas;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;
using static Flotilla.Node.Tests.Redis.TrackingClient;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Client-side caching with <c>CLIENT TRACKING</c>, through whole nodes.</summary>
public sealed class TrackingTests
{
    [SimulatedFact]
    public async Task A_key_that_was_read_is_invalidated_once_whoever_changes_it()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        using var writer = await cluster.RedisToAsync(1);
        Assert.Equal("_ *[_ _]", await client.ExchangeAsync("GET a, MGET b c"));
        _ = await writer.ExchangeAsync("SET a 1, SET a 2, SET unread 1");
        Assert.Equal(">[$invalidate *[$a]]", await client.ReadAsync()); // An idle connection gets it too.
        await cluster[2].Gateway.WriteAsync("c", "1");
        Assert.Equal("!c", await client.InvalidatedAsync());

        _ = await writer.ExchangeAsync("SET a 3");
        Assert.Equal("", await client.InvalidatedAsync(seconds: 10));
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData("SET k 1", "GET k", "DEL k")]
    [InlineData("SET k 1", "TTL k", "EXPIRE k 100")]
    [InlineData("SET k 1 EX 100", "TTL k", "PERSIST k")]
    [InlineData("SET k 1 PX 150", "GET k", "PING")]
    [InlineData("SET k 1", "GET k", "FLUSHDB")]
    [InlineData("SET k 1", "GET k", "FLUSHALL")]
    [InlineData("SET k 1", "GET k", "RENAME k other")]
    [InlineData("HSET k f 1", "HGET k f", "HSET k f 2")]
    [InlineData("RPUSH k a b", "LRANGE k 0 -1", "LSET k 0 c")]
    [InlineData("ZADD k 1 a", "ZSCORE k a", "ZINCRBY k 1 a")]
    [InlineData("XADD k * f 1", "XLEN k", "XADD k * f 2")]
    [InlineData("SET k 1", "MULTI, GET k, EXEC", "MULTI, SET k 2, SET other 2, EXEC")]
    [InlineData("SET k 1", "GET k", "EVAL redis.call('incr',KEYS[1]) 1 k")]
    [InlineData("SET k 1", "EVAL_RO return(redis.call('get',KEYS[1])) 1 k", "SET k 2")]
    [InlineData("SET k 1", "EVAL return(redis.call('get',KEYS[1])) 1 k", "SET k 2")]
    [InlineData("SET k 1", "MULTI, PTTL k, EVAL_RO return(redis.call('get',KEYS[1])) 1 k, EXEC", "SET k 2")]
    [InlineData("RPUSH k 2 1", "SORT_RO k BY nosort GET #", "RPUSH k 3")]
    public async Task Every_kind_of_change_invalidates_in_every_database(string setUp, string read, string change)
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        using var writer = await cluster.RedisToAsync(1);
        foreach (var select in new[] { "SELECT 0", "SELECT 2" })
        {
            _ = await writer.ExchangeAsync($"{select}, {setUp}");
            await Claim.PassAsync(0.1);
            Assert.DoesNotContain('!', await client.ExchangeAsync($"{select}, {read}"));
            _ = await writer.ExchangeAsync(change);
            Assert.Equal("!k", await client.InvalidatedAsync(seconds: 1));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task An_evicted_record_is_invalidated()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        await cluster.SetQuotaAsync("k", 2000, evicts: true);
        await cluster[0].Gateway.WriteAsync("k-old", "1");
        using var client = await cluster.TrackAsync(0);
        Assert.Equal("$1", await client.ExchangeAsync("GET k-old"));
        for (var i = 0; i < 200; i++)
        {
            _ = await cluster[0].Gateway.PutAsync($"k{i}", new string('v', 200));
            await Claim.PassAsync(0.05);
        }

        Assert.Null(await cluster[0].Gateway.ReadAsync("k-old"));
        Assert.Equal("!k-old", await client.InvalidatedAsync());
    }

    [SimulatedFact]
    public async Task A_clients_own_write_invalidates_before_its_next_reply()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        Assert.Equal("_", await client.ExchangeAsync("GET k"));
        Assert.Equal("+OK !k", await client.ExchangeAsync("SET k 1"));
        Assert.Equal("", await client.InvalidatedAsync());
        Assert.StartsWith("$1 +OK !k $2", await client.ExchangeAsync("GET k, SET k 2, GET k"), StringComparison.Ordinal);

        _ = await client.InvalidatedAsync();
        _ = await client.ExchangeAsync("GET k");
        Assert.StartsWith("+OK +QUEUED *[:3] !k $3", await client.ExchangeAsync("MULTI, INCR k, EXEC, GET k"), StringComparison.Ordinal);
        _ = await client.InvalidatedAsync();
        Assert.StartsWith($"+OK {Flush}", await client.ExchangeAsync("FLUSHALL"), StringComparison.Ordinal);
    }

    [SimulatedTheory, InlineData("NOLOOP"), InlineData("NOLOOP BCAST")]
    public async Task NOLOOP_hides_a_clients_own_writes_but_not_those_of_others(string options)
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0, options);
        using var writer = await cluster.RedisToAsync(1);
        string[] writes =
        [
            "SET k 1", "INCR k, INCR k, EXPIRE k 100", "DEL k", "MULTI, RPUSH k a b, EXEC", "BLPOP k 0", "MULTI, DEL k, EXEC",
            "SET k 1", "GETDEL k",
        ];
        foreach (var write in writes)
        {
            _ = await client.ExchangeAsync("EXISTS k");
            var replies = await client.ExchangeAsync(write);
            Assert.DoesNotContain('!', $"{write}: {replies} {await client.InvalidatedAsync()}");
        }

        foreach (var foreign in new[] { "SET k 7", "DEL k", "INCR k" })
        {
            _ = await client.ExchangeAsync("SET k 1, GET k");
            var exchanges = await Task.WhenAll(client.ExchangeAsync("INCR k, INCR k"), writer.ExchangeAsync(foreign));
            Assert.Contains("!k", exchanges[0] + await client.InvalidatedAsync(), StringComparison.Ordinal);
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task BCAST_reports_the_keys_with_a_prefix_in_the_databases_that_the_client_can_select()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0, "BCAST PREFIX a: PREFIX b:");
        using var writer = await cluster.RedisToAsync(1);
        _ = await writer.ExchangeAsync("SET a:1 1, SET c:1 1, SELECT 3, SET b:1 1");
        await cluster[2].Gateway.WriteAsync("{redis:other}a:2", "1");
        Assert.Equal("!a:1 !b:1", await client.InvalidatedAsync());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task CLIENT_CACHING_applies_to_the_next_command_or_transaction()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var optIn = await cluster.TrackAsync(0, "OPTIN");
        using var optOut = await cluster.TrackAsync(0, "OPTOUT");
        using var writer = await cluster.RedisToAsync(1);
        const string Reads = "GET a, CLIENT CACHING #, GET b, GET c, CLIENT CACHING #, MULTI, PTTL d, GET e, EXEC, GET f";
        _ = await optIn.ExchangeAsync(Reads.Replace("#", "YES", StringComparison.Ordinal));
        _ = await optOut.ExchangeAsync(Reads.Replace("#", "NO", StringComparison.Ordinal));
        _ = await writer.ExchangeAsync("MSET a 1 b 1 c 1 d 1 e 1 f 1");
        Assert.Equal(("!b !d !e", "!a !c !f"), (await optIn.InvalidatedAsync(), await optOut.InvalidatedAsync()));
    }

    [SimulatedTheory(Seeds = "1"), InlineData(2), InlineData(3)]
    public async Task REDIRECT_sends_invalidations_to_another_connection_of_the_same_node(int protocol)
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var target = await cluster.RedisToAsync(0, protocol: protocol);
        using var atOtherNode = await cluster.RedisToAsync(1, protocol: 3);
        var id = (await target.CallAsync("CLIENT", "ID"))![1..];
        var refusal = await atOtherNode.ExchangeAsync($"CLIENT TRACKING ON REDIRECT {id}");
        Assert.Equal("-ERR The client ID you want redirect to does not exist", refusal);

        _ = protocol == 2 ? await target.CallAsync("SUBSCRIBE", "__redis__:invalidate") : null;
        using var client = await cluster.TrackAsync(0, $"REDIRECT {id}");
        Assert.Equal($":{id} *[_ _]", await client.ExchangeAsync("CLIENT GETREDIR, MGET a b"));
        _ = await atOtherNode.ExchangeAsync("SET a 1");
        Assert.EndsWith("invalidate *[$a]]", await target.ReadAsync(), StringComparison.Ordinal);

        target.Dispose();
        await Claim.PassAsync(0.1);
        _ = await atOtherNode.ExchangeAsync("SET b 1");
        Assert.Equal($">[$tracking-redir-broken :{id}]", await client.ReadAsync());
        Assert.Contains(" flags=tR ", await client.CallAsync("CLIENT", "INFO"), StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "120")]
    public async Task A_redirected_invalidation_that_closely_follows_a_read_does_not_end_the_tracking_of_its_key()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var target = await cluster.RedisToAsync(0, protocol: 3);
        using var client = await cluster.TrackAsync(0, $"REDIRECT {(await target.CallAsync("CLIENT", "ID"))![1..]}");
        _ = await client.ExchangeAsync("GET k");
        foreach (var expected in new[] { "!k", "!k", "" })
        {
            await cluster[1].Gateway.WriteAsync("k", "1");
            Assert.Equal(expected, await target.InvalidatedAsync(seconds: 2));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_blocked_client_gets_invalidations_and_the_reply_to_a_blocking_read_is_invalidated()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        using var writer = await cluster.RedisToAsync(1);
        _ = await client.ExchangeAsync("GET k");
        await client.SendAsync("XREAD", "BLOCK", "0", "STREAMS", "s", "$");
        await Claim.PassAsync(0.1);
        _ = await writer.ExchangeAsync("SET k 1");
        Assert.Equal(">[$invalidate *[$k]]", await client.ReadAsync());
        _ = await writer.ExchangeAsync("XADD s 1-1 f v");
        Assert.EndsWith("] !s", await client.ExchangeAsync(), StringComparison.Ordinal);
    }

    [SimulatedFact, Trait("Hazard", "120")]
    public async Task A_partitioned_node_flushes_the_caches_of_its_clients_within_three_seconds()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        _ = await client.ExchangeAsync("GET k");
        await Claim.PassAsync(2);
        cluster.Isolate(0);
        var message = client.ReadAsync();
        await message.TakesAtMost(3);
        Assert.Equal(">[$invalidate _]", await message);
    }

    [SimulatedTheory(Seeds = "1")]
    [InlineData("EVAL_RO return(redis.call('get','b')) 1 a", "$7 !a !b")]
    [InlineData("EVAL_RO return(redis.call('get','b')) 0", "$7 !b")]
    [InlineData("EVAL return(redis.call('get','b')) 1 a", "$7 !a !b")]
    [InlineData("MULTI, EVAL_RO return(redis.call('get','b')) 1 a, EXEC", "+OK +QUEUED *[$7] !a !b")]
    [InlineData("EVAL_RO return(redis.call('dbsize')) 1 a", $":2 {Flush}")]
    [InlineData("EVAL_RO return(redis.call('dbsize')) 0", $":2 {Flush}")]
    [InlineData("SORT_RO a BY nosort GET *", "*[$7] !a")]
    [InlineData("SORT_RO a BY *", "*[$b] !a")]
    public async Task A_result_that_may_depend_on_unnamed_keys_is_invalidated_after_its_reply(string read, string expected)
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.TrackAsync(0, "NOLOOP");
        _ = await client.ExchangeAsync("SELECT 2, RPUSH a b, SET b 7");
        Assert.Equal(expected, await client.ExchangeAsync(read));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_script_invalidates_only_the_keys_that_it_has_written()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.TrackAsync(0);
        Assert.Equal("+OK *[_ _] :7", await client.ExchangeAsync("SELECT 2, MGET a b, EVAL return(7) 0"));
        Assert.Matches("^:1( !b)+$", await client.ExchangeAsync("EVAL return(redis.call('incr','b')) 1 a"));
        Assert.DoesNotContain("!a", await client.InvalidatedAsync(), StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task NOLOOP_hides_the_writes_of_a_script_that_is_not_tracked()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.TrackAsync(0, "NOLOOP OPTOUT");
        Assert.Equal("_ +OK :1", await client.ExchangeAsync("GET k, CLIENT CACHING NO, EVAL return(redis.call('incr',KEYS[1])) 1 k"));
        Assert.Equal("", await client.InvalidatedAsync());
    }

    [SimulatedFact]
    public async Task A_client_that_blocks_on_an_unreachable_shard_gets_the_flush()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        _ = await client.ExchangeAsync("GET k");
        cluster.Isolate(0);
        await Claim.PassAsync(1.5);
        await client.SendAsync("BLPOP", "q", "0");
        var message = client.ReadAsync();
        await message.TakesAtMost(1.5);
        Assert.Equal(">[$invalidate _]", await message);
    }

    [SimulatedTheory(Seeds = "1"), Trait("Hazard", "120")]
    [InlineData("WATCH k"), InlineData("SCAN 0"), InlineData("PUBLISH c m"), InlineData("SCRIPT LOAD return"), InlineData("WAIT 2 0")]
    public async Task No_command_delays_the_flush_or_the_disconnect_beyond_three_seconds(string command)
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        using var subscriber = await cluster.RedisToAsync(1);
        _ = await subscriber.CallAsync("SUBSCRIBE", "c");
        await Claim.PassAsync(2);
        cluster.Isolate(0);
        await CallUntilFlushedOrClosedAsync().TakesAtMost(3);

        async Task CallUntilFlushedOrClosedAsync()
        {
            while (await client.CallAsync(command.Split(' ')) is not (null or ">[$invalidate _]"))
            {
                await Claim.PassAsync(0.01);
            }
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_client_in_WAIT_gets_invalidations()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        _ = await client.ExchangeAsync("GET k");
        await client.SendAsync("WAIT", "5", "0");
        await cluster[1].Gateway.WriteAsync("k", "1");
        Assert.Equal(">[$invalidate *[$k]]", await client.ReadAsync());
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "120")]
    public async Task BCAST_repeats_the_flush_while_the_node_gets_no_events()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0, "BCAST");
        cluster.Isolate(0);
        for (var i = 0; i < 10; i++)
        {
            var message = client.ReadAsync();
            await message.TakesAtMost(i == 0 ? 3 : 1.1);
            Assert.Equal(">[$invalidate _]", await message);
        }

        cluster.World.Network.HealAll();
        _ = await client.InvalidatedAsync(seconds: 15);
        Assert.Equal("", await client.InvalidatedAsync(seconds: 3));
    }

    [SimulatedFact]
    public async Task A_client_id_fits_into_a_32_bit_integer()
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        var id = (await client.CallAsync("CLIENT", "ID"))![1..];
        Assert.InRange(long.Parse(id, provider: null), 1, int.MaxValue);
    }

    [SimulatedFact]
    public async Task A_client_can_turn_tracking_on_while_shards_are_unreachable()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        cluster.Isolate(0);
        var connecting = cluster.TrackAsync(0);
        await connecting.TakesAtMost(1.1);
        (await connecting).Dispose();
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Tracking_works_on_a_node_that_has_its_maximum_number_of_watches()
    {
        var cluster = await SimulatedCluster.StartAsync(1, change: static one => one with { MaxWatches = 1 });
        await using var onlyWatch = await WatchLog.OpenAsync(cluster[0].Watches);
        using var client = await cluster.TrackAsync(0);
        Assert.Equal("_", await client.ExchangeAsync("GET k"));
        await cluster[0].Gateway.WriteAsync("k", "1");
        Assert.Equal("!k", await client.InvalidatedAsync());
    }

    [SimulatedTheory, InlineData("GET k"), InlineData("SET k 1"), InlineData("MULTI, SET k 1, EXEC")]
    public async Task The_flush_does_not_wait_for_a_command_in_flight_and_is_repeated_after_its_reply(string commands)
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        await Claim.PassAsync(2);
        var lines = commands.Split(", ");
        foreach (var line in lines[..^1])
        {
            _ = await client.CallAsync(line.Split(' '));
        }

        cluster.Isolate(0);
        await Claim.PassAsync(0.5);
        await client.SendAsync(lines[^1].Split(' '));
        var message = client.ReadAsync();
        await message.TakesAtMost(2.5);
        Assert.Equal(">[$invalidate _]", await message);
        Assert.StartsWith("-", await client.ReadAsync(), StringComparison.Ordinal);
        if (commands.Contains("SET", StringComparison.Ordinal))
        {
            Assert.Equal(">[$invalidate *[$k]]", await client.ReadAsync()); // The write may have happened.
        }

        Assert.Equal(">[$invalidate _]", await client.ReadAsync());
    }

    [SimulatedTheory(Seeds = "1"), InlineData(false), InlineData(true)]
    public async Task A_RESP3_connection_that_is_used_for_other_commands_can_be_the_target_of_REDIRECT(bool isBlocked)
    {
        var cluster = await SimulatedCluster.StartAsync(1);
        using var target = await cluster.RedisToAsync(0, protocol: 3);
        var id = (await target.CallAsync("CLIENT", "ID"))![1..];
        _ = await target.ExchangeAsync("SET other 1, GET other, PUBLISH c m");
        if (isBlocked)
        {
            await target.SendAsync("BLPOP", "q", "0");
        }

        await Claim.PassAsync(0.1);
        using var client = await cluster.TrackAsync(0, $"REDIRECT {id}");
        _ = await client.ExchangeAsync("GET k");
        await cluster[0].Gateway.WriteAsync("k", "1");
        var message = target.ReadAsync();
        await message.TakesAtMost(0.2);
        Assert.Equal(">[$invalidate *[$k]]", await message);
    }

    [SimulatedFact]
    public async Task Tracking_goes_on_across_a_killed_leader_and_a_move()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var (leader, second, third) = cluster.Roles();
        using var client = await RedisConnection.OpenAsync(second.Options.Resp!.Value, protocol: 3);
        var keys = SlotShares.StoredKeys(20);
        _ = await client.ExchangeAsync($"CLIENT TRACKING ON, MGET {string.Join(' ', keys)}");
        await third.AddShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Growing, 1, 2);
        await leader.KillAsync();
        await third.StoreKeysAsync(keys.Length);
        Assert.Equal(string.Join(' ', keys.Select(static key => $"!{key}")), await client.InvalidatedAsync(seconds: 4));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_subscriber_of_invalidations_stays_connected_when_another_node_dies()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var target = await cluster.RedisToAsync(0);
        var id = (await target.CallAsync("CLIENT", "ID"))![1..];
        _ = await target.CallAsync("SUBSCRIBE", "__redis__:invalidate");
        using var client = await cluster.TrackAsync(0, $"REDIRECT {id}");
        _ = await client.ExchangeAsync("GET k");
        await cluster[1].KillAsync();
        await Claim.PassAsync(10);
        await cluster[2].Gateway.WriteAsync("k", "1");
        Assert.Equal("!k", await target.InvalidatedAsync());
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "120")]
    public async Task Mode_quorum_refuses_tracking_and_makes_the_reads_of_earlier_clients_uncacheable()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.TrackAsync(0);
        await cluster[0].SwitchAsync(ShardMode.Quorum);
        Assert.Equal(Flush, await client.InvalidatedAsync(seconds: 1.5));
        Assert.Equal("_ !k", await client.ExchangeAsync("GET k"));
        foreach (var node in new[] { 0, 1 })
        {
            using var late = await cluster.RedisToAsync(node, protocol: 3);
            Assert.Matches("^-ERR .* quorum or async :-1$", await late.ExchangeAsync("CLIENT TRACKING ON, CLIENT GETREDIR"));
        }

        await cluster[0].SwitchAsync(ShardMode.Raft, seconds: 5);
        Assert.Equal(Flush, await client.InvalidatedAsync(seconds: 1));
        Assert.Equal("_", await client.ExchangeAsync("GET k"));
        await cluster[1].Gateway.WriteAsync("k", "1");
        Assert.Equal("!k", await client.InvalidatedAsync());
    }

    [SimulatedTheory(Seeds = "1"), InlineData("CLIENT TRACKING OFF"), InlineData("RESET"), InlineData("QUIT")]
    public async Task A_node_keeps_no_keys_and_no_watch_after_its_last_client_has_stopped_tracking(string stop)
    {
        var cluster = await SimulatedCluster.StartAsync(1, change: static one => one with { MaxWatches = 1 });
        using var client = await cluster.TrackAsync(0);
        using var other = await cluster.RedisToAsync(0);
        _ = await client.ExchangeAsync("MGET a b");
        Assert.Matches("(?s)tracking_clients:1.*tracking_total_keys:2", await other.CallAsync("INFO"));

        _ = await client.CallAsync(stop.Split(' '));
        await Claim.PassAsync(0.1);
        Assert.Matches("(?s)tracking_clients:0.*tracking_total_keys:0", await other.CallAsync("INFO"));
        await using var onlyWatch = await WatchLog.OpenAsync(cluster[0].Watches);
    }

    [SimulatedFact(Seeds = "1"), Trait("Hazard", "120")]
    public async Task A_full_table_invalidates_its_oldest_keys()
    {
        var cluster = SimulatedCluster.Make(1);
        cluster[0].Host.HeapBytes = 64 << 20;
        await cluster.StartAllAsync();
        using var client = await cluster.TrackAsync(0);
        var seen = "";
        for (var batch = 0; batch < 100 && !seen.Contains('!', StringComparison.Ordinal); batch++)
        {
            var keys = Enumerable.Range(100 * batch, 100).Select(static i => $"{{t}}{i}");
            seen = await client.ExchangeAsync($"EXISTS {string.Join(' ', keys)}");
        }

        Assert.StartsWith(":0 !{t}0", seen, StringComparison.Ordinal);
    }
}
