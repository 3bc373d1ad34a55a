using Flotilla.Node.Tests.Clusters;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Lua scripts through whole nodes.</summary>
public sealed class ScriptTests
{
    private const string Count = "redis.call('set','n',(redis.call('get','n')or(0))+1)return(redis.call('get','n')+0)";
    private const string Endless = "redis.call('del','n')repeat\tuntil(false)";

    [SimulatedFact(Seeds = "1")]
    public async Task Scripts_keep_their_place_in_pipelines_and_transactions()
    {
        var (cluster, client) = await StartAsync();
        var (sha, unknown) = (await LoadAsync(client, Count), new string('0', 40));
        Assert.Equal(
            ":1 :2 -NOSCRIPT :3 -ERR -ERR -ERR :4 $4",
            await CallAsync(
                client, "INCR n", $"EVALSHA {sha} 0", $"EVALSHA {unknown} 0", "INCR n", $"EVAL {Endless} 0", $"EVALSHA_RO {sha} 0",
                $"EVAL {Count} 1", $"EVAL {Count} 0", "EVAL_RO return(redis.call('get','n')) 0"));

        sha = await LoadAsync(client, Count + "--new");
        Assert.EndsWith(
            "*[:5 :6 -NOSCRIPT No matching script. Please use EVAL. :7]",
            await CallAsync(
                client, "WATCH n none", "MULTI", "INCR n", $"EVALSHA {sha} 0", $"EVALSHA {unknown} 0", $"EVALSHA {sha} 0", "EXEC"),
            StringComparison.Ordinal);
        Assert.Equal("+OK +QUEUED +QUEUED -EXECABORT $7", await CallAsync(client, "MULTI", "INCR n", $"EVAL {Endless} 0", "EXEC", "GET n"));

        _ = await cluster[0].Changes.SetModeAsync(ShardMode.Quorum, shards: null, false, TimeSpan.FromSeconds(10));
        Assert.Contains("needs the mode raft", await client.CallAsync("EVAL", "return 1", "0"), StringComparison.Ordinal);
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Every_node_knows_a_script_after_restarts_and_moves_until_it_is_flushed()
    {
        var (cluster, client) = await StartAsync();
        var sha = await LoadAsync(client, $"{Count} --{new string('x', 40_000)}");
        await cluster[0].AddShardAsync(2);
        await cluster.HaveSharesAsync(SlotShares.Growing, 1, 2);
        await cluster[0].RemoveShardAsync(1);
        await cluster.HaveSharesAsync(SlotShares.Growing, 2);
        for (var node = 0; node < 3; node++)
        {
            await cluster[node].KillAsync();
            await cluster[node].StartAsync();
        }

        await Claim.WithinAsync(5, cluster.HasLeaders, "the shard has a leader");
        using RedisConnection first = await cluster.RedisToAsync(0), second = await cluster.RedisToAsync(2);
        Assert.Equal(":0 *[] +OK :1", await CallAsync(first, "DBSIZE", "KEYS *", "SELECT 1", $"EVALSHA {sha.ToUpperInvariant()} 0"));
        Assert.Equal("+OK *[:1 :0] +OK", await CallAsync(second, "FLUSHALL", $"SCRIPT EXISTS {sha} x", "SCRIPT FLUSH"));
        Assert.Equal("-NOSCRIPT", await CallAsync(first, $"EVALSHA {sha} 0"));
    }

    [SimulatedFact(Seeds = "1..3")]
    public async Task Each_script_takes_effect_once_while_its_leader_dies()
    {
        var (cluster, client) = await StartAsync();
        var (sha, leader) = (await LoadAsync(client, Count), cluster.LeaderOf(new ShardId(1)));
        var counted = Task.WhenAll(Enumerable.Range(0, 4).Select(CountAsync));
        await Claim.PassAsync(0.01 + (0.03 * cluster.World.Random.NextDouble()));
        await cluster[leader].KillAsync();
        Assert.Equal(Enumerable.Range(1, 160), (await counted).SelectMany(static numbers => numbers).Order());

        async Task<List<int>> CountAsync(int number)
        {
            using var counter = await cluster.RedisToAsync((leader + 1 + (number % 2)) % 3);
            var numbers = new List<int>();
            while (numbers.Count < 40)
            {
                var replies = await CallAsync(counter, "SELECT 1", $"EVALSHA {sha} 0", "INCR n");
                numbers.AddRange(replies.Split(" :")[1..].Select(int.Parse));
            }

            return numbers;
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Only_a_script_that_takes_effect_publishes_and_wakes_waiters()
    {
        var (cluster, client) = await StartAsync();
        using RedisConnection subscriber = await cluster.RedisToAsync(0), worker = await cluster.RedisToAsync(2);
        _ = await subscriber.CallAsync("SUBSCRIBE", "news");
        var popped = CallAsync(worker, "SELECT 1", "BLPOP jobs 0");
        const string Send = "redis.call('publish','news',ARGV[1])redis.call('rpush','jobs',ARGV[1])";
        Assert.Equal("-ERR _", await CallAsync(client, $"EVAL {Send}{Endless} 0 lost", $"EVAL {Send} 0 sent"));
        Assert.Equal("*[$message $news $sent]", await subscriber.ReadAsync());
        Assert.Equal("+OK *[$jobs $sent]", await popped);
    }

    [SimulatedTheory(Seeds = "1"), Slow, InlineData("a", "b"), InlineData("b", "a")]
    public async Task Scripts_and_transactions_over_two_of_their_slots_take_turns(string first, string second)
    {
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        var isOver = false;
        string[] transaction = ["MULTI", $"INCR {first}", $"INCR {second}", "EXEC"];
        string[] script = ["EVAL return(1) 1 a"];
        var others = Task.WhenAll(new[] { transaction, transaction, script, script, script }.Select(RepeatAsync));
        using var client = await cluster.RedisToAsync(0);
        for (var i = 0; i < 10; i++)
        {
            const string slow = "redis.log(redis.LOG_WARNING, 'slow run') redis.call('get', KEYS[1]) for i = 1, 2000000 do end return 1";
            Assert.Equal(":1", await client.CallAsync("EVAL", slow, "1", "b"));
        }

        isOver = true;
        Assert.All(await others, static answered => Assert.InRange(answered, 5, int.MaxValue));
        Assert.Equal(10, cluster.Log.Lines.Count(static line => line.Text.Contains("slow run", StringComparison.Ordinal)));

        async Task<int> RepeatAsync(string[] commands)
        {
            using var other = await cluster.RedisToAsync(0);
            var answered = 0;
            for (; !isOver; answered++)
            {
                Assert.DoesNotContain("-", await CallAsync(other, commands), StringComparison.Ordinal);
            }

            return answered;
        }
    }

    [SimulatedFact]
    public async Task A_script_lists_a_database_that_is_larger_than_the_cache_after_it_has_read_pages()
    {
        var (_, client) = await StartAsync();
        var text = new string('x', 1000);
        _ = await CallAsync(client, [.. Enumerable.Range(0, 20).SelectMany(i => new[] { $"SET k{i} {text}", $"RPUSH list {text}" })]);
        Assert.Equal(":21", await client.CallAsync("EVAL", "redis.call('LRANGE', 'list', 0, -1) return redis.call('DBSIZE')", "0"));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Scripts_of_other_databases_run_beside_a_script_that_has_written_much()
    {
        const string Large = "local value = ('x'):rep(500000) for i = 1, 20 do redis.call('set', 'k' .. i, value) end "
            + "redis.log(redis.LOG_WARNING, 'has written') for i = 1, 20000000 do end redis.log(redis.LOG_WARNING, 'ends') return 1";
        var cluster = await SimulatedCluster.StartAsync(1, shards: 1);
        using RedisConnection client = await cluster.RedisToAsync(0), other = await cluster.RedisToAsync(0);
        _ = await client.CallAsync("SELECT", "1");
        _ = await other.CallAsync("SELECT", "2");

        var large = client.CallAsync("EVAL", Large, "0");
        var answeredMeanwhile = 0;
        while (!large.IsCompleted)
        {
            Assert.StartsWith(":", await other.CallAsync("EVAL", Count, "0"), StringComparison.Ordinal);
            var isBetweenLogLines = cluster.Log.Count(eventId: 1090) == 1;
            answeredMeanwhile += isBetweenLogLines ? 1 : 0;
        }

        Assert.Equal(":1", await large);
        Assert.InRange(answeredMeanwhile, 3, int.MaxValue);
    }

    // The client is at a follower, so the leader does not know its scripts.
    private static async Task<(SimulatedCluster, RedisConnection)> StartAsync()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static options => options with
        {
            ScriptTimeout = TimeSpan.FromMilliseconds(5),
            Replica = options.Replica with { MaxCacheBytes = 4096 },
        });
        var client = await cluster.RedisToAsync((cluster.LeaderOf(new ShardId(1)) + 1) % 3);
        Assert.Equal("+OK", await client.CallAsync("SELECT", "1"));
        return (cluster, client);
    }

    private static async Task<string> LoadAsync(RedisConnection client, string text) =>
        (await client.CallAsync("SCRIPT", "LOAD", text))![1..];

    private static Task<string> CallAsync(RedisConnection client, params string[] commands) => OneRedisTests.CallAsync(client, commands);
}
