using System.Net;
using System.Net.Http.Json;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Protos;
using Flotilla.Node.Access;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Server.Insight;
using Flotilla.Testing;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Rpc;
using Google.Protobuf;
using static Flotilla.Node.Tests.Redis.OneRedisTests;

namespace Flotilla.Node.Tests;

/// <summary>Slow requests, hot keys, clients and sizes, through whole nodes.</summary>
public sealed class InsightTests
{
    [SimulatedFact(Seeds = "1")]
    public async Task A_router_tells_of_all_protocols_and_routers_and_names_a_silent_node()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1, change: static options => options with { SlowRequest = default });
        using var requested = SimulatedCluster.HttpTo((await cluster.StartRouterAsync()).Router.Http);
        var (_, router) = await cluster.StartRouterAsync(static options => options with { SlowRequest = default });
        using var other = SimulatedCluster.HttpTo(router.Http);
        other.DefaultRequestHeaders.Add("User-Agent", "shop");
        other.DefaultRequestHeaders.Add("X-Forwarded-For", "192.0.2.7");
        await Machine.Current.Delay(1000);
        _ = await other.GetStringAsync("/Put/hot/secret");
        using var channel = new RpcChannel(cluster[1].Rpc);
        _ = await channel.UnaryAsync("/flotilla.v1.KV/Get", new GetRequest { Key = ByteString.CopyFromUtf8("hot") }, GetResponse.Parser);
        _ = await CallAsync(await cluster.RedisToAsync(2), "AUTH secret", "MSET cold secret hot secret");

        var traffic = await TrafficAsync(requested);
        Assert.Equal([new HotKey("hot", null, 3, 2, 3), new HotKey("cold", null, 1, 1, 1)], traffic.Keys);
        Assert.Equal(
            ["GET /Put/{key}/{value} hot", "KV/Get hot", "auth ", "mset cold"],
            traffic.Slow.Select(static slow => $"{slow.Command} {slow.Key}").Order(StringComparer.Ordinal), StringComparer.Ordinal);
        Assert.Contains(traffic.Clients, static busy => busy.Client is { Protocol: "http", Name: "shop", ForwardedFor: "192.0.2.7" });
        Assert.Equal((3, 0, false), (traffic.Clients.Count, traffic.Missing.Count, traffic.IsEstimate));
        Assert.DoesNotContain("secret", await requested.GetStringAsync("/traffic"), StringComparison.Ordinal);

        cluster[0].Process.IsFrozen = true;
        traffic = await TrafficAsync(requested);
        Assert.Equal(("n1", 3), (Assert.Single(traffic.Missing), traffic.Clients.Count));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Only_what_waits_for_the_cluster_is_slow()
    {
        var cluster = await SimulatedCluster.StartAsync(3, shards: 1);
        var leader = cluster.LeaderOf(new ShardId(1));
        var redis = await cluster.RedisToAsync((leader + 1) % 3);
        var sha = (await redis.CallAsync("SCRIPT", "LOAD", "return 1"))![1..];
        _ = await CallAsync(redis, "SLOWLOG RESET", "CLIENT SETNAME worker", "BLPOP jobs 1", "GET a", "WAIT 9 1000", "GET a");
        Assert.Equal(":0", await redis.CallAsync("SLOWLOG", "LEN"));

        cluster[leader].Process.IsFrozen = true;
        _ = await CallAsync(redis, "MULTI", "SET a secret", $"EVALSHA {sha} 1 a secret", "EXEC", "PING");
        Assert.Matches(
            $@"^\*\[\*\[:\d+ :\d+ :\d+ \*\[\$exec \${sha} \$a\] \$[\d.]+:\d+ \$worker\]\]$", await redis.CallAsync("SLOWLOG", "GET"));
        Assert.Equal(
            "-ERR -ERR -ERR :1 +OK :0 *[$slowlog-log-slower-than $50000 $slowlog-max-len $0]",
            await CallAsync(
                redis, "SLOWLOG GET -2", "CONFIG SET slowlog-max-len 5000", "CONFIG SET slowlog-max-len 0 save 1", "SLOWLOG LEN",
                "CONFIG SET slowlog-max-len 0", "SLOWLOG LEN", "CONFIG GET slowlog*"));
        Assert.Equal("+OK +OK -ERR", await CallAsync(redis, "SELECT 1", "MULTI", $"SCRIPT SHOW {sha}"));
    }

    [SimulatedFact(Seeds = "1"), Slow]
    public async Task Sizes_count_each_record_once_also_on_disk_and_say_what_they_lack()
    {
        var cluster = await SimulatedCluster.StartAsync(
            3, shards: 2, change: static options => options with { Replica = options.Replica with { MaxCacheBytes = 4096 } });
        var (redis, value) = (await cluster.RedisToAsync(0), new string('v', 990));
        _ = await CallAsync(redis, [.. Enumerable.Range(100, 50).Select(i => $"SET user/{i % 2}:{i} {value}")]);
        _ = await CallAsync(redis, ["SET flat v", "SELECT 1", .. Enumerable.Repeat($"RPUSH jobs:new {value}", 20)]);
        using var http = SimulatedCluster.HttpTo((await cluster.StartRouterAsync()).Router.Http);
        await Machine.Current.Delay(1000);

        var sizes = await SizesAsync(http);
        Assert.Equal((52, 0), (sizes.Keys, sizes.Warnings.Count));
        Assert.Equal(
            [new PrefixSize("user/", null, 50, 50_000), new PrefixSize("{redis:1}", null, 1, sizes.Largest[0].Bytes)], sizes.Prefixes);
        Assert.True(sizes.Largest[0] is { Key: "{redis:1}jobs:new", Type: "list", Bytes: > 19_800 and < 20_000 }, $"{sizes.Largest[0]}");
        Assert.Equal([25_000L, 25_000L], (await SizesAsync(http, "user/")).Prefixes.Select(static row => row.Bytes));

        _ = await cluster[0].Changes.SetModeAsync(ShardMode.Quorum, shards: null, false, TimeSpan.FromSeconds(10));
        await Machine.Current.Delay(1000);
        await cluster[cluster.LeaderOf(new ShardId(1))].KillAsync();
        sizes = await SizesAsync(http);
        Assert.Equal(52, sizes.Keys);
        Assert.Contains("quorum", Assert.Single(sizes.Warnings), StringComparison.Ordinal);

        foreach (var node in cluster.Running.ToList())
        {
            await cluster[node].KillAsync();
        }

        Assert.StartsWith("Records of shard 1 are missing", (await SizesAsync(http)).Warnings[0], StringComparison.Ordinal);
    }

    [Fact, Slow]
    public async Task A_node_pauses_between_the_pages_of_different_requests()
    {
        var folder = Directory.CreateTempSubdirectory("flotilla-insight-");
        try
        {
            await using var node = await RealNode.StartAsync(folder, static options => options);
            await Eventually.IsTrueAsync(() => node.Access.State.IsKnown, "the shard serves");
            var times = await Task.WhenAll(Enumerable.Range(0, 2).Select(_ => node.BulkReads.ReadAsync(new ShardId(1), Read, 60_000)));
            var (workMs, pauseMs) = (times[0]![1] - times[0]![0], times[1]![0] - times[0]![1]);
            Assert.InRange(pauseMs, workMs - 15, long.MaxValue); // Timers are coarser than the clock.
        }
        finally
        {
            folder.Delete(recursive: true);
        }

        static long[] Read(Data.IRecordView records, SlotSet slots)
        {
            var began = Machine.Current.NowMs;
            for (var i = 0; i < 50_000; i++)
            {
                _ = SizePage.Read(records, slots, new SizeQuestion(1, [], [], 0, 1));
            }

            return [began, Machine.Current.NowMs];
        }
    }

    [Fact, Slow]
    public async Task A_user_learns_nothing_of_other_keys_and_clients()
    {
        var folder = Directory.CreateTempSubdirectory("flotilla-insight-");
        try
        {
            await using var node = await RealNode.StartAsync(folder, static o => o with { Auth = new(AuthMode.On), SlowRequest = default });
            await Eventually.IsTrueAsync(() => node.Access.State.IsKnown, "the node knows its users");
            await CheckPermissionsAsync(node);
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    private static async Task CheckPermissionsAsync(Server.NodeHost node)
    {
        using var http = new HttpClient(new SocketsHttpHandler { UseProxy = false }) { BaseAddress = new Uri($"http://{node.Http}") };
        using var redis = await RedisConnection.OpenAsync(node.Resp!.Value);
        Assert.Equal("-NOAUTH", await CallAsync(redis, "SLOWLOG GET"));
        await AuthenticateAsync("bob", "write");
        Assert.Equal("+OK +OK", await CallAsync(redis, "SET app/bob/1 v", "SET app/ann/1 v"));
        await AuthenticateAsync("ann", "read app/ann/");
        Assert.Equal(
            "$v -NOPERM -NOPERM -NOPERM",
            await CallAsync(redis, "GET app/ann/1", "SLOWLOG RESET", "CONFIG SET slowlog-max-len 1", "SCRIPT SHOW x"));

        Assert.Equal(new HotKey("app/ann/1", null, 2, 1, 2), Assert.Single((await TrafficAsync(http)).Keys));
        Assert.Equal(new PrefixSize("app/", null, 1, 10), Assert.Single((await SizesAsync(http)).Prefixes));
        var reported =
            await http.GetStringAsync("/traffic") + await http.GetStringAsync("/sizes") + await CallAsync(redis, "SLOWLOG GET -1");
        Assert.DoesNotContain("bob", reported, StringComparison.Ordinal);
        using var refused = await http.GetAsync("/sizes?prefix=app/bob/");
        Assert.Equal(HttpStatusCode.Forbidden, refused.StatusCode);

        await AuthenticateAsync("ops", "operate");
        Assert.Equal((2, 2), ((await TrafficAsync(http)).Keys.Count, (await SizesAsync(http)).Keys));

        async Task AuthenticateAsync(string name, string right)
        {
            var (users, timeout) = (new UserChanges(node.Access), TimeSpan.FromMinutes(1));
            await users.SetAsync(name, [Permission.Parse(right, out _)!], timeout);
            var token = (await users.AddTokenAsync(name, life: null, timeout)).Token!;
            http.DefaultRequestHeaders.Authorization = new("Bearer", token);
            Assert.Equal("+OK", await redis.CallAsync("AUTH", token));
        }
    }

    private static async Task<TrafficDocument> TrafficAsync(HttpClient http) =>
        (await http.GetFromJsonAsync("/traffic", DocumentsJson.Default.TrafficDocument))!;

    private static async Task<SizesDocument> SizesAsync(HttpClient http, string prefix = "") =>
        (await http.GetFromJsonAsync($"/sizes?prefix={prefix}", DocumentsJson.Default.SizesDocument))!;
}
