using System.Net;
using System.Net.Sockets;
using Flotilla.Backup.Rebuild;
using Flotilla.Cli.FromRedis;
using Flotilla.Cli.FromRedis.Following;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Tests.FromRedis.Following;

/// <summary><c>copy-redis --follow</c> between real servers, under constant writes, while both sides fail.</summary>
[Slow]
public sealed class Following_under_faults
{
    private const string CaughtUp = "caught up";
    private const string ComparesAgain = "Changes may have been missed";

    // The permissions that the manual lists. They include neither CONFIG nor PSYNC.
    private const string AddUser = "ACL SETUSER mover on >pw ~* +@read +info +select +ping +client|tracking +cluster|slots +cluster|nodes";

    [Fact]
    public async Task A_single_server_with_several_databases_is_equal_at_the_end()
    {
        await using var redis = await RealRedis.StartAsync();
        await using var flotilla = await RealCluster.StartAsync(3, shards: 2, resp: true);
        await PrepareAsync(redis, "");
        await redis.DoAsync("SELECT 3", "SET swapped 1", "SELECT 4", "SET flushed 1");
        await using var writer = new MixedWriter(redis, "", 0, 1, 2);
        await using var follow = new FollowRun(flotilla.Env, UrlOf(redis));
        await follow.SaysAsync(CaughtUp);

        await redis.DoAsync("SWAPDB 1 3");
        await follow.SaysAsync("has run SWAPDB", ComparesAgain, CaughtUp);
        await redis.DoAsync("FLUSHDB");
        await follow.SaysAsync(ComparesAgain, CaughtUp);
        await redis.DoAsync("MULTI", "CLIENT KILL USER mover", "SELECT 3", "SET unreported 1", "DEL counter1", "EXEC");
        await follow.SaysAsync("broke", ComparesAgain, CaughtUp);

        // From here on, only the feed and the final check can make both sides equal.
        await redis.DoAsync("SELECT 9", "SET late 1");
        var survivor = await KillLeaderAsync(flotilla);
        await writer.WritesMoreAsync();
        await writer.DisposeAsync();
        await FinishAsync(follow, "Redis and Flotilla are equal. But Flotilla lacks something that Redis uses, so read the warnings first");
        int[] databases = [0, 1, 2, 3, 4, 9];
        await AssertEqualAsync([redis], survivor, databases);
    }

    [Fact]
    public async Task A_Redis_Cluster_of_three_is_equal_at_the_end()
    {
        string[] settings = ["--cluster-enabled", "yes", "--cluster-port", "PORT"];
        await using var one = await RealRedis.StartAsync(settings);
        await using var two = await RealRedis.StartAsync(settings);
        await using var three = await RealRedis.StartAsync(settings);
        await one.DoAsync("CLUSTER SET-CONFIG-EPOCH 1", "CLUSTER ADDSLOTSRANGE 0 5000");
        await two.DoAsync("CLUSTER SET-CONFIG-EPOCH 2", "CLUSTER ADDSLOTSRANGE 5001 10000", Meet(one));
        await three.DoAsync("CLUSTER SET-CONFIG-EPOCH 3", "CLUSTER ADDSLOTSRANGE 10001 16383", Meet(one), Meet(two));
        await using var flotilla = await RealCluster.StartAsync(3, shards: 2, resp: true);
        await Connecting.UntilServingAsync(one, two, three);
        await Task.WhenAll(PrepareAsync(one, "{b}"), PrepareAsync(two, "{c}"), PrepareAsync(three, "{a}"));
        await one.DoAsync("SET {f}moved 1");
        await using var first = new MixedWriter(one, "{b}", 0);
        await using var second = new MixedWriter(two, "{c}", 0);
        await using var third = new MixedWriter(three, "{a}", 0);
        await using var follow = new FollowRun(flotilla.Env, UrlOf(two));
        await follow.SaysAsync(CaughtUp);

        await two.DoAsync("FLUSHDB");
        await follow.SaysAsync(ComparesAgain, CaughtUp);
        await MoveSlotAsync("{f}moved", one, three, two);
        await follow.SaysAsync("slots of the Redis Cluster have moved", CaughtUp);
        await three.DoAsync("MULTI", "CLIENT KILL USER mover", "SET {a}unreported 1", "EXEC");
        await follow.SaysAsync("broke", ComparesAgain, CaughtUp);

        // From here on, only the feeds and the final check can make both sides equal.
        await three.DoAsync("SET {f}moved 2");
        var survivor = await KillLeaderAsync(flotilla);
        foreach (var writer in new[] { first, second, third })
        {
            await writer.WritesMoreAsync();
            await writer.DisposeAsync();
        }

        await FinishAsync(follow, "Redis and Flotilla are equal");
        await AssertEqualAsync([one, two, three], survivor, 0);

        static string Meet(RealRedis other) => $"CLUSTER MEET 127.0.0.1 {other.Port} {other.OtherPort}";
    }

    [Fact]
    public async Task A_node_that_hangs_may_still_apply_a_write_but_one_that_has_stopped_does_not()
    {
        await using var flotilla = await RealCluster.StartAsync(3, shards: 1);
        var port = flotilla.Nodes[2].Http.Port;
        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [flotilla.Nodes[0].Http] });
        var check = new HungNodes(client, new CopyRetries(Terminal.SilentShell(), TimeSpan.FromMinutes(1)));
        await Eventually.IsTrueAsync(async () => await ReadThirdNodeAsync() is { Http: not null }, "n1 knows the address of n3");
        await flotilla.Nodes[2].AbortAsync();
        await Eventually.IsTrueAsync(async () => await ReadThirdNodeAsync() is { Alive: false }, "n3 counts as down");
        Assert.Null(await check.FindAsync());

        // The kernel accepts connections for a paused process, and nobody answers them.
        using var paused = new TcpListener(IPAddress.Loopback, port);
        paused.Start();
        Assert.StartsWith("node n3 of Flotilla hangs", await check.FindAsync(), StringComparison.Ordinal);

        async Task<NodeDocument?> ReadThirdNodeAsync() =>
            (await client.StatusAsync()).Document?.Nodes.FirstOrDefault(static node => node.Id is "n3");
    }

    [Fact]
    public async Task Evictions_are_not_counted_while_a_shard_has_no_leader()
    {
        await using var flotilla = await RealCluster.StartAsync(3, shards: 1);
        Assert.Equal(0, (await Terminal.RunAsync(["quota", "set", "cache:", "1MiB", "--evict", "--yes"], flotilla.Env)).Exit);
        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [flotilla.Nodes[0].Http] });
        var url = RedisUrl.Parse("redis://127.0.0.1", null);
        using var source = new RedisSource(url, [(byte)'*'], null, static _ => null!) { TargetClusterId = "" };
        await TargetState.ReadAsync(client, source, new CopyRetries(Terminal.SilentShell(), TimeSpan.FromMinutes(1)));

        Assert.Equal(0, (await Terminal.RunAsync(["transfer-leader", "1", "n2"], flotilla.Env)).Exit);
        await flotilla.Nodes[2].AbortAsync();
        await flotilla.Nodes[1].AbortAsync();
        var impatient = new CopyRetries(Terminal.SilentShell(), TimeSpan.FromMilliseconds(1));
        var failure = await Assert.ThrowsAsync<CopyException>(() => TargetState.ReadAsync(client, source, impatient));
        Assert.Contains("a shard has not reported on the quota cache:", failure.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task It_does_not_begin_while_a_router_among_its_endpoints_hangs()
    {
        await using var flotilla = await RealCluster.StartAsync(1, shards: 1);
        using var paused = new TcpListener(IPAddress.Loopback, 0);
        paused.Start();
        await using var redis = await RealRedis.StartAsync();
        var endpoints = $"{flotilla.Nodes[0].Http},{paused.LocalEndpoint}";
        await using var follow = new FollowRun(flotilla.Env.With(TimeProvider.System), redis.Url, "--endpoint", endpoints);
        var refusal = (await follow.EndsAsync(1)).Err;
        Assert.Contains($"the endpoint {paused.LocalEndpoint} of Flotilla hangs", refusal, StringComparison.Ordinal);
    }

    private static string UrlOf(RealRedis redis) => $"redis://mover:pw@127.0.0.1:{redis.Port}";

    private static async Task PrepareAsync(RealRedis redis, string tag)
    {
        await redis.DoAsync(AddUser);
        Assert.Contains("no permissions", await redis.DoAsync("ACL DRYRUN mover CONFIG GET save"), StringComparison.Ordinal);
        Assert.Contains("no permissions", await redis.DoAsync("ACL DRYRUN mover PSYNC ? -1"), StringComparison.Ordinal);
        await MixedWriter.FillLargeAsync(redis, tag);
    }

    private static async Task MoveSlotAsync(string key, RealRedis from, RealRedis to, RealRedis other)
    {
        var slot = (await from.DoAsync($"CLUSTER KEYSLOT {key}"))[1..];
        var fromId = (await from.DoAsync("CLUSTER MYID"))[1..];
        var toId = (await to.DoAsync("CLUSTER MYID"))[1..];
        await to.DoAsync($"CLUSTER SETSLOT {slot} IMPORTING {fromId}");
        await from.DoAsync($"CLUSTER SETSLOT {slot} MIGRATING {toId}", $"MIGRATE 127.0.0.1 {to.Port} {key} 0 60000");
        foreach (var server in new[] { to, from, other })
        {
            await server.DoAsync($"CLUSTER SETSLOT {slot} NODE {toId}");
        }
    }

    // Returns the Redis port of a node that still runs.
    private static async Task<int> KillLeaderAsync(RealCluster flotilla)
    {
        Assert.Equal(0, (await Terminal.RunAsync(["transfer-leader", "1", "n2"], flotilla.Env)).Exit);
        await flotilla.Nodes[1].AbortAsync();
        return flotilla.Nodes[0].Resp!.Value.Port;
    }

    private static async Task FinishAsync(FollowRun follow, string reason)
    {
        var report = await follow.FinishAsync(0);
        Assert.Equal(new SwitchVerdict(Safe: true, Conclusive: true, reason), report.Verdict);
        Assert.DoesNotContain(ComparesAgain, follow.NewMessages, StringComparison.Ordinal);
    }

    private static async Task AssertEqualAsync(RealRedis[] servers, int flotillaPort, params int[] databases)
    {
        var inRedis = await RedisDump.ReadAsync(servers.Select(static server => server.Port), databases);
        Assert.True(inRedis.Count > 100, $"Redis has only {inRedis.Count} keys");
        Assert.Equal(inRedis, await RedisDump.ReadAsync([flotillaPort], databases));
    }
}
