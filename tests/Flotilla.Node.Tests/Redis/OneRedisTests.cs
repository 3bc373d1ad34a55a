using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Within a slot, and so within a database, commands behave as on a single Redis.</summary>
public sealed class OneRedisTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task Pairs_of_writes_and_reads_share_an_entry_and_each_has_its_own_error()
    {
        var (cluster, client) = await StartAsync(database: 0);
        Assert.Equal(":1 -WRONGTYPE :1 _", await CallAsync(client, "HSET h f v", "INCR h", "DEL h", "GET h"));
        var (before, pairs) = (await LastIndexAsync(), Enumerable.Range(0, 100));
        Assert.Equal(
            string.Join(' ', pairs.Select(static i => $"+OK ${i}")),
            await CallAsync(client, [.. pairs.SelectMany(static i => new[] { $"SET k{i % 7} {i}", $"GET k{i % 7}" })]));
        Assert.InRange(await LastIndexAsync() - before, 1UL, 3UL);

        // A second entry frees a long stored reply.
        Assert.Equal(":20001 _", await CallAsync(client, "SETRANGE long 20000 x", "GET none"));
        before = await LastIndexAsync();
        _ = await CallAsync(client, "GETDEL long");
        Assert.Equal(before + 2, await LastIndexAsync());

        async Task<ulong> LastIndexAsync()
        {
            await Claim.PassAsync(1);
            return cluster[0].Gateway.Status.Local[0].LastLogIndex.Value;
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Any_keys_of_a_database_go_together_and_other_protocols_see_its_prefix()
    {
        var (cluster, client) = await StartAsync();
        Assert.Equal(":1 +OK *[_ $2 $1] +OK $e", await CallAsync(client, "MSETNX a 1 b 2", "RENAME a c", "MGET a b c", "SET  e", "GET "));
        Assert.Equal("1", await cluster[1].Gateway.ReadAsync("{redis:1}c"));
        Assert.Equal(":1 *[$0 *[$f $v]]", await CallAsync(client, "HSET h f v", "HSCAN h 0 MATCH f*"));
        Assert.Equal("+OK +QUEUED *[*[$0 *[$f]]]", await CallAsync(client, "MULTI", "HSCAN h 0 MATCH f* NOVALUES", "EXEC"));
        Assert.Equal("$listpack :1 *[$v] :1", await CallAsync(client, "OBJECT ENCODING h", "SADD s h", "SORT s ALPHA GET *->f", "DEL s"));
        Assert.Equal(":1 -ERR", await CallAsync(client, "COPY c d DB 1", "COPY c e DB 0"));
        Assert.StartsWith("-ERR", await ExecuteAsync(client, [.. Enumerable.Repeat("DBSIZE", 9)]), StringComparison.Ordinal);
        Assert.Equal("+OK -ERR -EXECABORT", await CallAsync(client, "MULTI", "SELECT 2", "EXEC"));
        Assert.Equal("+OK +OK _ +OK -CROSSSLOT", await CallAsync(client, "WATCH c", "SELECT 2", "GET c", "MULTI", "EXEC"));
        Assert.Equal("+RESET _", await CallAsync(client, "RESET", "GET c"));
        Assert.Equal("*[_ _]", await CallAsync(client, $"MGET a {new string('k', 5000)}"));
        Assert.Contains("--resp-database", await client.CallAsync("SUNION", "a", "b"), StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_transaction_lists_and_flushes_a_database_that_is_on_disk_also_if_it_is_large()
    {
        var (_, client) = await StartAsync(cacheBytes: 4 << 10);
        _ = await CallAsync(client, [.. Enumerable.Range(0, 500).Select(static i => $"SET k{i} {new string('x', 100)}")]);
        await Claim.PassAsync(20);
        Assert.Equal(":2 :100", await CallAsync(client, "EXISTS k1 none k499", "STRLEN k250"));
        Assert.Equal(
            "*[:1 +OK :500 *[$k0 $k0b] +OK +OK *[$new]]",
            await ExecuteAsync(client, "DEL k1", "SET k0b v", "DBSIZE", "KEYS k0*", "FLUSHDB", "SET new v", "KEYS *"));
        _ = await CallAsync(client, [.. Enumerable.Range(0, 9).Select(static i => $"SETRANGE k{i} 1000000 x")]);
        Assert.Equal("$v -ERR", await CallAsync(client, "GET new", "MGET k0 k1 k2 k3 k4 k5 k6 k7 k8"));
        Assert.Equal("*[:1 :9 +OK :0]", await ExecuteAsync(client, "DEL new", "DBSIZE", "FLUSHDB", "DBSIZE"));
    }

    [SimulatedFact]
    [Trait("Hazard", "75")]
    public async Task WATCH_notices_a_missing_key_that_came_and_went()
    {
        var (cluster, client) = await StartAsync();
        using var other = await cluster.RedisToAsync(1);
        (string Between, bool Runs)[] stories =
        [
            ("SET w 1,DEL w", false), ("DEL w,SET x 1,DEL x", true), ("MULTI,SET w 1,DEL w,EXEC", false), ("SET w 1 PX 5", false),
            ("SET w 1,RENAME w x", false), ("SELECT 2,SET w 1,DEL w", true),
            ("SET w 1,DEL w" + ManyRemovals(), false),
        ];
        foreach (var (between, runs) in stories)
        {
            Assert.Equal("+OK", await CallAsync(client, "WATCH w"));
            _ = await CallAsync(other, ["SELECT 1", .. between.Split(',')]);
            await Claim.PassAsync(0.01);
            Assert.Equal(runs ? "*[+OK]" : "_", await ExecuteAsync(client, "SET done 1"));
        }

        // More removals than a replica remembers.
        static string ManyRemovals() => string.Concat(Enumerable.Range(0, 33).Select(static _ =>
            $",MSET {string.Join(" v ", Enumerable.Range(0, 1000))} v,DEL {string.Join(' ', Enumerable.Range(0, 1000))}"));
    }

    [SimulatedFact]
    [Trait("Hazard", "34")]
    [Trait("Hazard", "74")]
    public async Task No_long_value_that_was_taken_is_lost_with_its_leader()
    {
        var (cluster, first) = await StartAsync();
        var (leader, job, jobs) = (cluster.LeaderOf(new ShardId(1)), new string('j', 50_000), Enumerable.Range(0, 20));
        _ = await CallAsync(first, [.. jobs.Select(i => $"SET j{i} {job}")]);
        using var client = await cluster.RedisToAsync((leader + 1) % 3);
        Assert.Equal("+OK :0 $0", await CallAsync(client, "SELECT 1", "INCRBY n 0", "GET n"));
        var taken = CallAsync(client, [.. jobs.SelectMany(static i => new[] { $"GETDEL j{i}", "INCR n" })]);
        await Claim.PassAsync(0.012 * cluster.World.Random.NextDouble());
        await cluster[leader].KillAsync();
        Assert.Equal(string.Join(' ', jobs.Select(i => $"${job} :{i + 1}")), await taken);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_register_mode_serves_the_sharded_keys_and_refuses_a_database()
    {
        var (cluster, client) = await StartAsync();
        _ = await cluster[0].Changes.SetModeAsync(ShardMode.Quorum, shards: null, false, TimeSpan.FromSeconds(10));
        Assert.Equal("-ERR -ERR", await CallAsync(client, "SET a 1", "GET a"));
        Assert.Contains("needs the mode raft", await client.CallAsync("GET", "a"), StringComparison.Ordinal);
        Assert.Equal(
            "+OK +OK $1 +OK *[$22 $3] :2",
            await CallAsync(client, "SELECT 0", "SET a 1", "GET a", "MSET a 22 b 3", "MGET a b", "STRLEN a"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_script_lists_and_flushes_a_database_that_is_on_disk()
    {
        var (_, client) = await StartAsync(cacheBytes: 2000);
        _ = await CallAsync(client, [.. Enumerable.Range(0, 20).Select(static i => $"RPUSH l{i % 10} {new string('j', 800)}")]);
        const string script = "local c = redis.call c('LPOP', 'l0') return {#c('KEYS', '*'), c('FLUSHDB'), c('DBSIZE')}";
        Assert.Equal("*[:10 +OK :0]", await client.CallAsync("EVAL", script, "0"));
    }

    [SimulatedFact(Seeds = "1..3")]
    [Trait("Hazard", "74")]
    public async Task Writes_of_a_pipeline_stay_together_at_a_new_leader_that_has_few_places()
    {
        var cluster = await SimulatedCluster.StartAsync(
            3, shards: 1, change: static options => options with { Replica = options.Replica with { MaxWaiting = 16 } });
        var (leader, numbers) = (cluster.LeaderOf(new ShardId(1)), Enumerable.Range(1, 100));
        using var client = await cluster.RedisToAsync((leader + 1) % 3);
        Assert.Equal("+OK :0", await CallAsync(client, "SELECT 1", "INCRBY k1 0"));
        var renamed = CallAsync(client, [.. numbers.SelectMany(static i => new[] { $"INCR k{i}", $"RENAME k{i} k{i + 1}" })]);
        await cluster[leader].KillAsync();
        Assert.Equal(string.Join(' ', numbers.Select(static i => $":{i} +OK")), await renamed);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Long_reads_and_scripts_on_disk_all_get_their_turn()
    {
        var (cluster, first) = await StartAsync(database: 0, cacheBytes: 2000);
        var (items, keys) = (string.Join(' ', Enumerable.Repeat(new string('j', 10_000), 20)), Enumerable.Range(0, 6));
        _ = await CallAsync(first, [.. keys.Select(key => $"RPUSH {key} {items} last")]);
        var replies = await Task.WhenAll(keys.Select(async key =>
        {
            using var client = await cluster.RedisToAsync(0);
            return await CallAsync(client, key < 3 ? $"LPOS {key} last" : $"EVAL return(redis.call('LPOS',KEYS[1],'last')) 1 {key}");
        }));
        Assert.All(replies, static reply => Assert.Equal(":20", reply));

        const string picks = "local function pick() return redis.call('SRANDMEMBER', 's') end repeat until pick() ~= pick() return 1";
        Assert.Equal((":2", ":1"), (await first.CallAsync("SADD", "s", "a", "b"), await first.CallAsync("EVAL", picks, "1", "s")));
    }

    private static async Task<(SimulatedCluster, RedisConnection)> StartAsync(int database = 1, long cacheBytes = long.MaxValue)
    {
        var cluster = await SimulatedCluster.StartAsync(
            3, shards: 1, change: options => options with { Replica = options.Replica with { MaxCacheBytes = cacheBytes } });
        var client = await cluster.RedisToAsync(0);
        Assert.Equal("+OK", await client.CallAsync("SELECT", $"{database}"));
        return (cluster, client);
    }

    private static async Task<string?> ExecuteAsync(RedisConnection client, params string[] commands)
    {
        _ = await CallAsync(client, ["MULTI", .. commands]);
        return await client.CallAsync("EXEC");
    }

    // Sends commands as one pipeline. Errors are truncated after their first word.
    internal static async Task<string> CallAsync(RedisConnection client, params string[] commands)
    {
        await client.WriteAsync(string.Concat(commands.Select(static command => RedisConnection.Encode(command.Split(' ')))));
        var replies = new List<string?>();
        while (replies.Count < commands.Length)
        {
            var reply = await client.ReadAsync();
            replies.Add(reply is ['-', ..] ? reply.Split(' ')[0] : reply);
        }

        return string.Join(' ', replies);
    }
}
