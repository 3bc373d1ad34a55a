using System.Net;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Node.Tests.Quotas;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Testing;
using Flotilla.Topology.Descriptors;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary>TTLs of hash fields through whole nodes.</summary>
public sealed class FieldExpiryTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task Before_the_upgrade_is_finished_no_log_gets_the_commands()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static o => o with { Level = FormatLevel.FieldExpiry - 1 });
        using var client = await cluster.RedisToAsync(0);
        string[] commands =
        [
            "HSETEX h EX 9 FIELDS 1 a 1", "HEXPIRE h 9 FIELDS 1 a", "HTTL h FIELDS 1 a", "HGETDEL h FIELDS 1 a",
            "EVAL redis.pcall('hsetex',KEYS[1],'fields',1,'a',1) 1 h",
        ];
        foreach (var command in commands)
        {
            Assert.Contains("flotilla upgrade finish", await client.CallAsync(command.Split(' ')), StringComparison.Ordinal);
        }

        Assert.Equal(":0", await client.CallAsync("EXISTS", "h"));
    }

    // The Redis port refuses the command early, but only if it knows the shard's level. So the shard must refuse it too.
    [SimulatedFact(Seeds = "1")]
    public async Task Before_the_upgrade_is_finished_a_shard_refuses_them_in_a_transaction_over_several_shards()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3, change: static o => o with { Level = FormatLevel.FieldExpiry - 1 });
        ReadOnlyMemory<byte>[][] commands =
            [.. "abc".Select(static key => $"HPERSIST {key} FIELDS 1 f".Split(' ').Select(GatewayText.Bytes).ToArray())];
        var transaction = RedisBatch.Of(commands, [], new BatchHead(BatchForm.Transaction, default));
        var answer = await cluster[0].Gateway.ExecuteAsync(transaction, default);
        Assert.Equal(ResultCode.NeedsUpgrade, answer.Result.Code);
    }

    [SimulatedFact]
    public async Task An_expired_field_is_announced_invalidates_caches_and_aborts_a_watcher()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.RedisToAsync(0);
        using var cache = await cluster.TrackAsync(1);
        _ = await CallAsync(client, "CONFIG SET notify-keyspace-events Egh");
        using var listener = await NotificationTests.ListenAsync(cluster, 2, "__keyevent@0__:*");
        _ = await CallAsync(client, "HSETEX h PX 1000 FIELDS 2 a 1 b 2", "HPERSIST h FIELDS 1 b", "HPEXPIRE h 2000 FIELDS 1 b", "WATCH h");
        Assert.Equal("hset h, hexpire h, hpersist h, hexpire h", await NotificationTests.HeardAsync(listener));
        Assert.Equal("$1", await cache.ExchangeAsync("HGET h a"));

        Assert.Equal("!h", await cache.InvalidatedAsync(seconds: 1.1));
        Assert.Equal("+OK +QUEUED _", await CallAsync(client, "MULTI", "HSET h a 5", "EXEC"));
        await Claim.PassAsync(1);
        Assert.Equal("hexpired h, hexpired h, del h", await NotificationTests.HeardAsync(listener));
    }

    [SimulatedFact]
    public async Task No_protocol_shows_a_field_after_its_time()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await cluster.RedisToAsync(0);
        using var http = cluster.HttpTo(1);
        _ = await CallAsync(client, "HSET h a 1 b 2 c 3", "HEXPIRE h 100 FIELDS 1 b");

        // The first expiry takes an entry, so the second one would have to wait for the minimum distance between such entries.
        foreach (var isOverHttp in new[] { false, true })
        {
            _ = await CallAsync(client, "HSETEX h PX 51 FIELDS 1 a 1", "HSETEX gone PX 51 FIELDS 1 a 1", "SET first 1 PX 40");
            await Claim.PassAsync(0.052);
            if (isOverHttp)
            {
                Assert.Matches("""length\\":2,.*expiringFields\\":1""", await http.GetStringAsync("/kv/h"));
            }

            Assert.Equal(":2 :0 :0", await CallAsync(client, "HLEN h", "HEXISTS h a", "EXISTS gone"));
        }

        using var gone = await http.GetAsync("/kv/gone");
        Assert.Equal(HttpStatusCode.NotFound, gone.StatusCode);
        var elements = await http.GetStringAsync("/elements?key=h");
        Assert.Matches("""^\{"type":"hash","length":2,"items":\[(\{[^}]*"name":"[bc]"[^}]*\},?){2}\]""", elements);
    }

    [SimulatedFact]
    public async Task Scripts_and_transactions_succeed_while_fields_keep_expiring()
    {
        const string Script = "redis.call('hincrby',KEYS[1],'n',1)return(redis.call('hlen',KEYS[1]))";
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        _ = await CallAsync(client, [.. Enumerable.Range(1, 400).Select(static ms => $"HSETEX h PX {ms} FIELDS 1 f{ms} value")]);
        for (var round = 0; round < 20; round++)
        {
            var replies = await CallAsync(client, $"EVAL {Script} 1 h", "MULTI", "SET a 1", "SET b 1", "HINCRBY h n 1", "EXEC");
            Assert.EndsWith($"*[+OK +OK :{2 * (round + 1)}]", replies, StringComparison.Ordinal);
            await Claim.PassAsync(0.005);
        }

        await Claim.PassAsync(1);
        Assert.Equal("*[$n $40]", await CallAsync(client, "HGETALL h"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_full_quota_allows_TTLs_and_gets_its_space_back_when_they_end()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await cluster.RedisToAsync(0);
        _ = await CallAsync(client, $"HSET q:h kept 1 large {new string('x', 5000)}");
        await cluster.SetQuotaAsync("q:", 3000);
        Assert.Equal("-OOM *[:1]", await CallAsync(client, "HSETEX q:h EX 9 FIELDS 1 a 1", "HPEXPIRE q:h 100 FIELDS 1 large"));
        await Claim.PassAsync(0.2);
        Assert.Equal(":1", await CallAsync(client, "HSETEX q:h EX 9 FIELDS 1 a 1"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_leaderless_mode_refuses_to_read_such_a_hash_and_keeps_its_TTLs()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await cluster.RedisToAsync(0);
        _ = await CallAsync(client, "HSET h kept 1", "HSETEX h EX 3 FIELDS 1 a 1");
        await cluster[0].SwitchAsync(ShardMode.Quorum);
        await Claim.PassAsync(3);
        Assert.Contains("fields with a TTL", await client.CallAsync("HGET", "h", "a"), StringComparison.Ordinal);
        await cluster[0].SwitchAsync(ShardMode.Raft);
        await Claim.PassAsync(2);
        Assert.Equal("*[$kept $1]", await CallAsync(client, "HGETALL h"));
    }
}
