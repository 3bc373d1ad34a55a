using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Scripts and commands in a database that has grown.</summary>
public sealed class BacklogTests
{
    [SimulatedTheory, Slow, InlineData(0), InlineData(5)]
    public async Task A_script_that_counts_steadily_expiring_keys_answers_by_its_second_run(int otherClients)
    {
        const string Count = """
            redis.log(redis.LOG_WARNING, 'counting')
            local count = 0
            for i = 1, 5000 do
              count = count + redis.call('exists', i)
              if i % 1000 == 0 then local _ = redis.call('publish', 'takes time ' .. i, '') end
            end
            return count
            """;
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await OpenAsync(cluster, 0);
        _ = await client.CallAsync("EVAL", "for i = 1, 5000 do redis.call('set', i, 1, 'px', math.ceil(i / 5)) end", "0");
        var counting = client.CallAsync("EVAL", Count, "0");
        await Task.WhenAll(Enumerable.Range(0, otherClients).Select(async _ =>
        {
            using var other = await OpenAsync(cluster, 1);
            while (!counting.IsCompleted)
            {
                Assert.Equal(":0", await other.CallAsync("EVAL", "return redis.call('del', 'none')", "0"));
            }
        }));
        var reply = await counting;
        Assert.InRange(int.Parse(reply![1..], System.Globalization.CultureInfo.InvariantCulture), 1000, 5000);
        Assert.Equal(2, cluster.Log.Count(eventId: 1090));

        await Claim.PassAsync(1.1);
        Assert.Equal(":0", await client.CallAsync("DBSIZE"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_hold_keeps_only_the_readers_of_expired_keys_waiting()
    {
        const string Slow = "for i = 1, 900 do local _ = redis.call('exists', 'brief') + redis.call('publish', i, '') end return 1";
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await OpenAsync(cluster, 0);
        using var reader = await OpenAsync(cluster, 1);
        _ = await CallAsync(client, "SET brief 1 PX 20", "SET due 1 PX 100", "SET kept 1");
        var running = client.CallAsync("EVAL", Slow, "0");
        await Claim.PassAsync(0.2);
        Assert.Equal("$1 *[$kept]", await CallAsync(reader, "GET kept", "KEYS k*"));
        Assert.False(running.IsCompleted);

        var listing = reader.CallAsync("KEYS", "*");
        await Claim.PassAsync(0.2);
        Assert.False(listing.IsCompleted);
        Assert.Equal(":1 *[$kept]", $"{await running} {await listing}");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_transaction_lists_counts_and_flushes_a_large_database()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        using var client = await OpenAsync(cluster, 0);
        _ = await client.CallAsync("EVAL", "for i = 10000, 21999 do redis.call('set', i, 'old') end", "0");
        Assert.EndsWith(
            "*[:1 :11999 *[$21998 $21999] +OK +OK :1]",
            await CallAsync(client, "MULTI", "DEL 10000", "DBSIZE", "KEYS 2199[89]", "FLUSHDB", "SET new 1", "DBSIZE", "EXEC"),
            StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task A_script_takes_more_arguments_and_bytes_than_a_command()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await OpenAsync(cluster, 1);
        await Claim.PassAsync(1.1); // The nodes learn each other's memory.
        var jobs = Enumerable.Range(0, 60_000).Select(static job => $"{job}{new string('x', 80)}");
        Assert.Equal(":60000", await client.CallAsync(["EVAL", "return #ARGV + redis.call('del', 'none')", "0", .. jobs]));
        Assert.Equal(":6000", await client.CallAsync(
            "EVAL", "for i = 1, 6000 do redis.call('set', i, ('x'):rep(1000)) end return redis.call('dbsize')", "0"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_script_gets_the_number_of_subscribers_at_all_nodes()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var client = await OpenAsync(cluster, 0);
        using var near = await cluster.RedisToAsync(0);
        using var far = await cluster.RedisToAsync(2);
        _ = await near.CallAsync("SUBSCRIBE", "news");
        _ = await far.CallAsync("PSUBSCRIBE", "n*");
        Assert.Equal(":2", await client.CallAsync("EVAL", "return redis.call('publish', 'news', 'x')", "0"));
        Assert.Equal(":2", await client.CallAsync("EVAL", "return select(2, pcall(redis.call, 'publish', 'news', 'x'))", "0"));
        Assert.Equal(":1", await client.CallAsync("EVAL", "local n = redis.pcall('publish', 'notes', 'x') return n", "0"));

        // Each count takes one round trip, and no tick of a timer.
        const string Many = "local n = 0 for i = 1, 100 do n = n + redis.call('publish', 'n' .. i, 'x') end return n";
        var counting = client.CallAsync("EVAL", Many, "0");
        await Claim.PassAsync(0.25);
        Assert.True(counting.IsCompleted);
        Assert.Equal(":100", await counting);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_refused_script_shows_with_its_limit()
    {
        const string Large = "for i = 1, 70 do redis.call('setrange', i, 1000000, 'x') end";
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        using var client = await OpenAsync(cluster, 0);
        using var http = cluster.HttpTo(0);
        var sha = (await client.CallAsync("SCRIPT", "LOAD", Large))![1..];
        Assert.Equal("-ERR :0", await CallAsync(client, $"EVALSHA {sha} 0", "DBSIZE"));
        await Claim.PassAsync(1.1);
        Assert.Matches($"{sha} .*refused: its writes exceed the limit of 64 MiB", await client.CallAsync("SLOWLOG", "GET"));
        Assert.Matches($"refused script {sha} once .*limit of 64 MiB", await GetAsync("/status"));

        await Claim.PassAsync(301);
        Assert.DoesNotContain(sha, await GetAsync("/status"), StringComparison.Ordinal);

        Task<string> GetAsync(string path) => http.GetStringAsync(new Uri(path, UriKind.Relative));
    }

    [SimulatedFact, Slow]
    public async Task FLUSHDB_of_a_large_unsharded_database_is_atomic()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        using var flusher = await OpenAsync(cluster, 0);
        using var writer = await OpenAsync(cluster, 1);
        _ = await flusher.CallAsync("EVAL", "for i = 10000, 21999 do redis.call('set', i, 'old') end", "0");
        _ = await flusher.CallAsync("RPUSH", "z", "old");
        var flush = flusher.CallAsync("FLUSHDB");
        while (await writer.CallAsync("EXISTS", "10000") == ":1")
        {
            Assert.False(flush.IsCompleted && await writer.CallAsync("EXISTS", "10000") == ":1");
        }

        Assert.Equal(":0 +OK +OK :1", await CallAsync(writer, "DBSIZE", "SET 21999 new", "SET later new", "RPUSH z new"));
        Assert.Equal("+OK *[$21999 $later $z]", $"{await flush} {await writer.CallAsync("KEYS", "*")}");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Counts_of_scans_and_stream_readers_are_heeded()
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        using var client = await OpenAsync(cluster, 0);
        _ = await client.CallAsync("EVAL", """
            for i = 1, 600 do redis.call('hset', 'hash', i, '') end
            for i = 1, 3000 do redis.call('xadd', 'stream', i, 'f', ('x'):rep(1000)) end
            """, "0");
        Assert.Equal(":20", await client.CallAsync("EVAL", "return #redis.call('hscan', 'hash', 0, 'count', 10)[2]", "0"));
        Assert.Equal(":2500", await CallAsync(client, "EVAL return#redis.call('xread','count',2500,'streams','stream',0)[1][2] 0"));
        Assert.Matches("^:4[89] ", await CallAsync(client, "XTRIM stream MAXLEN ~ 2950", "PING"));
    }

    private static async Task<RedisConnection> OpenAsync(SimulatedCluster cluster, int node)
    {
        var client = await cluster.RedisToAsync(node);
        Assert.Equal("+OK", await client.CallAsync("SELECT", "1"));
        return client;
    }
}
