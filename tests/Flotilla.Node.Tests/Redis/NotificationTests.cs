using Flotilla.Node.Tests.Clusters;
using Flotilla.Redis;
using Flotilla.Testing;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Keyspace notifications and sharded channels through whole nodes.</summary>
public sealed class NotificationTests
{
    private const string Set = "CONFIG SET notify-keyspace-events";

    [SimulatedFact]
    public async Task A_session_store_hears_once_of_each_session_that_ends_at_every_node()
    {
        var cluster = await SimulatedCluster.StartAsync(3, change: static one => one with { RespDatabase = RedisDatabase.Named("app") });
        using var store = await cluster.RedisToAsync(0);
        Assert.Equal("*[$notify-keyspace-events $] +OK", await CallAsync(store, "CONFIG GET notify-keyspace-events", $"{Set} Egx"));
        var listeners = await Task.WhenAll(Enumerable.Range(0, 3).Select(node => ListenAsync(cluster, node, "__keyevent@0__:*")));

        _ = await CallAsync(store, "SET left 1", "SET idle 1 PX 100", "DEL left");
        await Claim.PassAsync(0.3);
        foreach (var listener in listeners)
        {
            Assert.Equal("expire idle, del left, expired idle", await HeardAsync(listener));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task The_setting_outlives_restarts_and_each_database_has_its_number()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var first = await cluster.RedisToAsync(0);
        Assert.Equal("-ERR -ERR +OK", await CallAsync(first, $"{Set} KEm", $"{Set} ?", $"{Set} KA"));
        var nodes = cluster.Nodes();
        await Task.WhenAll(nodes.Select(static node => node.KillAsync()));
        await Task.WhenAll(nodes.Select(static node => node.StartAsync()));
        await Claim.PassAsync(1);

        using var client = await cluster.RedisToAsync(1);
        using var three = await ListenAsync(cluster, 2, "__keyspace@3__:*");
        using var zero = await ListenAsync(cluster, 2, "__keyspace@0__:*");
        await cluster[0].Gateway.WriteAsync("plain", "v");
        _ = await CallAsync(client, "SELECT 3", "RPUSH list x", "LPOP list");
        Assert.Equal("list rpush, list lpop, list del", await HeardAsync(three));
        Assert.Equal("plain set", await HeardAsync(zero));

        Assert.Equal("+OK", await client.CallAsync("CONFIG", "SET", "notify-keyspace-events", ""));
        _ = await CallAsync(client, "SET off 1");
        Assert.Equal("", await HeardAsync(three));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Only_transactions_and_scripts_that_take_effect_are_heard()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        _ = await CallAsync(client, $"{Set} E$");
        using var listener = await ListenAsync(cluster, 1, "__keyevent@0__:*");
        _ = await CallAsync(client, "MULTI", "SET a 1", "SET b 1", "SETRANGE c 9000000 x", "EXEC");
        _ = await CallAsync(client, "EVAL redis.call('set','a',1)redis.call('get','b') 1 a");
        Assert.Equal("", await HeardAsync(listener));

        _ = await CallAsync(client, "MULTI", "SET a 1", "SET b 1", "SET c 1", "EXEC", "EVAL redis.call('incr','a') 1 a");
        var heard = (await HeardAsync(listener)).Split(", ");
        Assert.Equal(["incrby a", "set a", "set b", "set c"], heard.Order(StringComparer.Ordinal), StringComparer.Ordinal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task On_the_cluster_port_each_master_announces_only_its_own_slots()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        _ = await CallAsync(client, $"{Set} E$");
        var listeners = await Task.WhenAll(
            Enumerable.Range(0, 3).Select(node => ListenAsync(cluster, node, "__keyevent@0__:*", isCluster: true)));
        _ = await CallAsync(client, [.. Enumerable.Range(0, 30).Select(static i => $"SET k{i} v")]);

        for (var node = 0; node < 3; node++)
        {
            using var master = await cluster.RedisToAsync(node, isCluster: true);
            var ownKeys = await master.CallWordsAsync("KEYS *");
            var heard = (await HeardAsync(listeners[node])).Split(", ").Order(StringComparer.Ordinal);
            Assert.Equal(ownKeys.Select(static key => $"set {key}"), heard, StringComparer.Ordinal);
        }
    }

    // The expected events are those of redis-server 7.0.15.
    [SimulatedTheory(Seeds = "1")]
    [InlineData("SET # v", "RENAME # to", "new to, rename_from #, rename_to to")]
    [InlineData("SET # v EX 100,SET to old", "RENAME # to", "new to, rename_from #, rename_to to")]
    [InlineData("SET # v", "RENAMENX # to", "new to, rename_from #, rename_to to")]
    [InlineData("SET # v,SET to old", "RENAMENX # to", "")]
    [InlineData("SET to old", "RENAME # to", "")]
    [InlineData("SET # v EX 100", "COPY # to", "new to, copy_to to")]
    [InlineData("SET # v,SET to old", "COPY # to REPLACE", "new to, copy_to to")]
    [InlineData("SET # v,SET to old", "COPY # to", "")]
    [InlineData("PING", "SET # v PXAT 1", "new #, set #, expire #, expired #")]
    [InlineData("SET # old", "SET # v EXAT 1 GET", "set #, expire #, expired #")]
    [InlineData("SET # old", "SET # v PXAT 1 NX", "")]
    [InlineData("RPUSH # v", "EVAL redis.call('ltrim',KEYS[1],0,9) 1 #", "ltrim #")]
    [InlineData("SET # v", "PEXPIREAT # 1", "del #")]
    [InlineData("SET # v", "GETEX # PXAT 1", "del #")]
    public async Task A_command_sends_the_events_of_Redis_in_whichever_shards_its_keys_are(string setup, string command, string events)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 3, replicas: 1);
        using var client = await cluster.RedisToAsync(0);
        _ = await CallAsync(client, $"{Set} EAn");
        using var listener = await ListenAsync(cluster, 0, "__keyevent@0__:*");
        foreach (var key in new[] { "{to}", "a", "b", "c", "d", "e", "f" })
        {
            string WithKey(string text) => text.Replace("#", key, StringComparison.Ordinal);
            _ = await CallAsync(client, ["DEL to", .. WithKey(setup).Split(',')]);
            _ = await HeardAsync(listener);
            _ = await CallAsync(client, WithKey(command));
            Assert.Equal(WithKey(events), await HeardAsync(listener));
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Sharded_channels_have_their_own_subscribers_at_all_nodes()
    {
        var cluster = await SimulatedCluster.StartAsync(3);
        using var client = await cluster.RedisToAsync(0);
        using var sharded = await cluster.RedisToAsync(1);
        using var plain = await ListenAsync(cluster, 2, "*");
        Assert.Equal("*[$ssubscribe $news :1]", await CallAsync(sharded, "SSUBSCRIBE news"));
        Assert.Equal(
            ":1 :1 :1 *[$news] *[] *[$news :1]",
            await CallAsync(
                client, "SPUBLISH news a", "PUBLISH news b", "EVAL return(redis.call('spublish','news','c')) 0", "PUBSUB SHARDCHANNELS",
                "PUBSUB CHANNELS", "PUBSUB SHARDNUMSUB news"));
        Assert.Equal("*[$smessage $news $a] *[$smessage $news $c]", $"{await sharded.ReadAsync()} {await sharded.ReadAsync()}");
        Assert.Equal("news b", await HeardAsync(plain));
        Assert.Equal("*[$sunsubscribe $news :0] +PONG", await CallAsync(sharded, "SUNSUBSCRIBE", "PING"));
    }

    internal static async Task<RedisConnection> ListenAsync(SimulatedCluster cluster, int node, string pattern, bool isCluster = false)
    {
        var listener = await cluster.RedisToAsync(node, isCluster);
        _ = await listener.CallAsync("PSUBSCRIBE", pattern);
        return listener;
    }

    /// <summary>The end of each channel's name, and its message.</summary>
    internal static async Task<string> HeardAsync(RedisConnection listener)
    {
        await Claim.PassAsync(0.1);
        var heard = new List<string>();
        for (var reply = await listener.CallAsync("PING"); reply != "*[$pong $]"; reply = await listener.ReadAsync())
        {
            var words = reply!.TrimEnd(']').Split(" $");
            heard.Add($"{words[^2].Split(':')[^1]} {words[^1]}");
        }

        return string.Join(", ", heard);
    }
}
