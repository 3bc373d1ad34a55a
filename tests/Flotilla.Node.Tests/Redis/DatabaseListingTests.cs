using Flotilla.Node.Tests.Clusters;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Topology;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Commands about all keys of a database, and the sizes of databases.</summary>
public sealed class DatabaseListingTests
{
    private static readonly string[] Keys = ["a", "{redis:0}b", "{redis:1}c", "{redis:1}d", "{redis:2}", "{redis:shop}e", "{z}"];

    [SimulatedFact(Seeds = "1")]
    public async Task Each_database_lists_counts_and_flushes_only_its_own_keys()
    {
        var cluster = await StartAsync(1);
        using var client = await cluster.RedisToAsync(0);
        Assert.Equal(":3 *[$a ${redis:0}b ${z}] *[${redis:0}b]", await CallAsync(client, "DBSIZE, KEYS *, KEYS {redis:*"));
        Assert.Equal("+OK :2 *[$c $d] *[$0 *[$d]]", await CallAsync(client, "SELECT 1, DBSIZE, KEYS *, SCAN 0 MATCH d*"));
        Assert.Contains(" db=1 ", await CallAsync(client, "CLIENT INFO"), StringComparison.Ordinal);
        Assert.Equal("+OK $ +OK _ :0", await CallAsync(client, "SELECT 2, RANDOMKEY, FLUSHDB, RANDOMKEY, DBSIZE"));
        Assert.Equal("+OK +OK :0 +OK :2", await CallAsync(client, "SELECT 0, FLUSHDB, DBSIZE, SELECT 1, DBSIZE"));
        Assert.Equal("+OK +OK", await CallAsync(client, "SELECT 3, FLUSHALL"));
        Assert.Equal("{redis:shop}e", await StoredAsync(cluster));
        Assert.Matches("^-ERR MOVE is not .* -ERR SWAPDB is not ", await CallAsync(client, "MOVE a 1, SWAPDB 0 1"));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_flag_makes_a_database_number_0_except_on_the_cluster_port()
    {
        var cluster = await StartAsync(1, static options => options with { RespDatabase = RedisDatabase.Named("shop") });
        using var client = await cluster.RedisToAsync(0);
        using var sharded = await cluster.RedisToAsync(0, isCluster: true);
        Assert.Equal(":3 *[$databases $1]", await CallAsync(sharded, "DBSIZE, CONFIG GET databases"));
        Assert.Equal("*[$e] *[$databases $16] +OK", await CallAsync(client, "KEYS *, CONFIG GET databases, FLUSHALL"));
        Assert.Equal("a {redis:0}b {z}", await StoredAsync(cluster));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_scan_of_the_sharded_database_jumps_over_the_others()
    {
        var cluster = await StartAsync(1);
        await cluster[0].Gateway.WriteKeysAsync(200, "v", "{redis:1}");
        using var client = await cluster.RedisToAsync(0);
        var (found, pages) = (new List<string>(), 0);
        for (var cursor = "0"; pages == 0 || cursor != "0"; pages++)
        {
            var words = await client.CallWordsAsync($"SCAN {cursor} COUNT 5");
            cursor = words[0];
            found.AddRange(words.Skip(1));
        }

        Assert.Equal(("a {redis:0}b {z}", 2), (string.Join(' ', found), pages));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Nodes_with_and_without_a_replica_know_the_sizes_after_a_restart()
    {
        var cluster = await StartAsync(2);
        await cluster.InTurnAsync(static node => node.StopAsync(), 0, 1);
        await Task.WhenAll(cluster[0].StartAsync(), cluster[1].StartAsync());
        await Claim.PassAsync(3);
        foreach (var node in cluster.Running)
        {
            using var client = await cluster.RedisToAsync(node);
            Assert.Equal(":3 +OK :2", await CallAsync(client, "DBSIZE, SELECT 1, DBSIZE"));
            Assert.Matches("db0:keys=3,.*\ndb1:keys=2,expires=0,.*\ndb2:keys=1,.*\n$", await CallAsync(client, "INFO keyspace"));
            var counted = ScanRequest.Nothing with { Prefix = "{redis:1}"u8.ToArray(), Counts = true };
            Assert.Equal(2, (await cluster[node].Gateway.ScanAsync(counted, CallOptions.Default)).Count);
        }

        var documents = await Task.WhenAll(cluster.Nodes().Select(static node => node.HttpGetAsync("/raft/status")));
        Assert.Single(documents, static one => one.Text.Contains("""{"name":"shop","keys":1,"bytes":14}""", StringComparison.Ordinal));
    }

    private static async Task<SimulatedCluster> StartAsync(int nodes, Func<NodeOptions, NodeOptions>? change = null)
    {
        var cluster = await SimulatedCluster.StartAsync(nodes, replicas: 1, change: change);
        await Task.WhenAll(Keys.Select(key => cluster[0].Gateway.WriteAsync(key, "v")));
        return cluster;
    }

    private static async Task<string> StoredAsync(SimulatedCluster cluster)
    {
        var page = await cluster[0].Gateway.ScanAsync(new ScanRequest(default, default, 100, 10_000), CallOptions.Default);
        return string.Join(' ', page.Records.Select(static record => GatewayText.Text(record.Key)));
    }

    private static async Task<string> CallAsync(RedisConnection client, string commands)
    {
        var replies = new List<string?>();
        foreach (var command in commands.Split(", "))
        {
            replies.Add(await client.CallAsync(command.Split(' ')));
        }

        return string.Join(' ', replies);
    }
}
