using System.Text;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Shards.State.Watching;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests.Redis;

/// <summary>The commands of a connection to the standalone port take effect in their order, whichever shards they use.</summary>
public sealed class PipelineOrderTests
{
    // With five nodes, some nodes lack a replica of some shards.
    [SimulatedFact(Seeds = "1..2")]
    [Trait("Hazard", "74")]
    public async Task A_worker_that_pops_an_id_finds_its_job()
    {
        var cluster = await SimulatedCluster.StartAsync(5, shards: 3);
        using var producer = await cluster.RedisToAsync(0);
        using var worker = await cluster.RedisToAsync(4);
        for (var i = 0; i < 20; i++)
        {
            var popped = CallAsync(worker, "BLPOP queue 0", $"GET job{i}", $"HGET owner{i} name", $"EXISTS result{i}");
            string[] pipeline = [$"DEL job{i} result{i}", $"SET job{i} data", $"HSET owner{i} name ann", $"RPUSH queue {i}"];
            Assert.Equal(":0 +OK :1 :1", await CallAsync(producer, pipeline));
            Assert.Equal($"*[$queue ${i}] $data $ann :0", await popped);
        }
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_long_pipeline_needs_few_log_entries_and_each_command_has_its_own_reply()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        _ = await CallAsync(client, "MSET a 1 b 1 c 1 d 1", "SET text x", "GET text");
        var numbers = Enumerable.Range(0, 60);
        var before = await CountEntriesAsync(cluster);
        Assert.Equal(
            string.Join(' ', numbers.Select(static i => $":{(i / 6) + 1} -ERR :{i + 1}")),
            await CallAsync(client, [.. numbers.SelectMany(static i => new[] { $"INCR n{i % 6}", "INCR text", $"RPUSH list {i}" })]));
        Assert.InRange(await CountEntriesAsync(cluster) - before, 1, 20);
        Assert.Equal("$10 :60 $59", await CallAsync(client, "GET n5", "LLEN list", "LINDEX list -1"));
        Assert.Equal("$x *[$1 $1 $1 $1]", await CallAsync(client, "GET text", "MGET a b c d"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_watcher_gets_every_write_of_a_pipeline_with_a_version_of_its_own()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        var replicas = cluster[0].Replicas.ToArray();
        string[] steps = ["SET K 1", "INCR K", "DEL K", "SET K 3"];
        var keys = Enumerable.Range(0, 8).Select(static i => $"k{i}").ToArray();
        _ = await CallAsync(client, [.. steps.SelectMany(step => keys.Select(key => step.Replace("K", key, StringComparison.Ordinal)))]);
        await Claim.PassAsync(1);

        var events = new List<ShardEvent>();
        foreach (var replica in replicas)
        {
            var filter = new EventFilter("k"u8.ToArray(), IsKey: false);
            Assert.True(replica.Events.Read(replica.Events.Floor, replica.LastApplied, in filter, 1 << 20, 1 << 20, events, out _));
        }

        var eventsByKey = events.GroupBy(static change => Convert.ToHexString(change.Key.Span), StringComparer.Ordinal).ToArray();
        Assert.Equal(keys.Length, eventsByKey.Length);
        Assert.All(eventsByKey, static ofKey =>
        {
            Assert.Equal("1,2,,3", string.Join(',', ofKey.Select(static change => Encoding.ASCII.GetString(change.Value.Span))));
            var versions = ofKey.Where(static change => !change.Value.IsEmpty).Select(static change => change.Version).ToArray();
            Assert.Equal(versions.Distinct().Order(), versions);
        });
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_command_beyond_a_limit_fails_alone()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal(
            "+OK +OK +OK -ERR +OK :4",
            await CallAsync(client, "SET a 1", "SET b 1", "SET c 1", "SETRANGE big 2000000 x", "SET d 1", "EXISTS a b c d big"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_pipeline_waits_for_an_outage_only_once_or_twice()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 3);
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal("+OK", await CallAsync(client, "MSET a 1 b 1 c 1 d 1"));
        await Task.WhenAll(cluster[1].KillAsync(), cluster[2].KillAsync());
        var replies = CallAsync(client, [.. Enumerable.Range(0, 50).Select(static i => $"SET k{i} 1")]);
        await replies.TakesAtMost(11);
        Assert.All((await replies).Split(' '), static reply => Assert.Matches("^-(UNAVAILABLE|CLUSTERDOWN|UNCERTAIN)$", reply));
    }

    private static async Task<long> CountEntriesAsync(SimulatedCluster cluster)
    {
        await Claim.PassAsync(1);
        return cluster[0].Gateway.Status.Local.Sum(static replica => (long)replica.LastLogIndex.Value);
    }
}
