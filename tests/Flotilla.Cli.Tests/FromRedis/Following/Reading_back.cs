using Flotilla.Cli.Tests.Fakes;
using Flotilla.Testing.Machines;

namespace Flotilla.Cli.Tests.FromRedis.Following;

/// <summary><c>copy-redis</c> calls both sides equal only after it has read their identities, their key counts and a sample.</summary>
public sealed class Reading_back : CopyTest
{
    [Theory]
    [InlineData("*", "del app:a", "missing in Flotilla: 1 app:a")]
    [InlineData("*", "put app:a 2", "other value: 1 app:a")]
    [InlineData("*", "expire app:set 1h", "other expiry: 1 app:set")]
    [InlineData("*", "put app:set 1", "other type: 1 app:set")]
    [InlineData("app:*", "del app:set", "missing in Flotilla: 1 app:set")]
    [InlineData("app:*", "put app:new 1", "only in Flotilla: 1 app:new")]
    public async Task A_change_in_Flotilla_is_found(string match, string change, string finding)
    {
        await Redis.DoAsync("SET app:a 1", "SADD app:set 1");
        await using var follow = await CatchUpAsync(Redis.Url, "--match", match);
        Assert.Equal(0, (await FlotillaAsync(change)).Exit);
        Assert.Equal([finding], Lines((await follow.FinishAsync(7)).Differences));
    }

    [Theory]
    [InlineData(3, "LSET jobs 0 other")]
    [InlineData(400, "RPOP jobs")]
    public async Task A_small_collection_is_compared_by_its_elements_and_a_large_one_by_its_length(int length, string change)
    {
        await using var flotilla = await RealCluster.StartAsync(1, shards: 1, resp: true);
        Env = flotilla.Env;
        await Redis.LuaAsync($"for i = 1, {length} do r('RPUSH', 'jobs', string.rep('x', 100)) end");
        await using var follow = await CatchUpAsync(Redis.Url);
        using var client = await RedisConnection.OpenAsync(flotilla.Nodes[0].Resp!.Value);
        await client.CallAsync(change.Split(' '));
        Assert.Equal(["other value: 1 jobs"], Lines((await follow.FinishAsync(7)).Differences));
    }

    [Theory]
    [InlineData("SET lost 1", "del lost", "fewer keys in Flotilla, in database: 1 db0")]
    [InlineData("SET lost 1 EX 1000", "del lost", "fewer keys in Flotilla, in database: 1 db0")]
    [InlineData("SETRANGE refused 2000000 x,SELECT 2,SET lost 1", "del {redis:2}lost", "fewer keys in Flotilla, in database: 1 db2")]
    public async Task The_counts_find_a_key_that_the_sample_misses(string setup, string change, string finding)
    {
        await Redis.DoAsync(["SET kept 1", .. setup.Split(',')]);
        await using var relay = new Relay(Redis);
        await using var follow = await CatchUpAsync(relay.Url);
        relay.Rewrite = static commands => commands.Replace("MATCH\r\n$1\r\n*", "MATCH\r\n$4\r\nkept", StringComparison.Ordinal);
        await FlotillaAsync(change);
        Assert.Equal([finding], Lines((await follow.FinishAsync(7)).Differences));
    }

    [Fact]
    public async Task An_expired_key_that_Redis_still_counts_is_no_difference()
    {
        await using var redis = await RealRedis.StartAsync("--enable-debug-command", "yes");
        await redis.DoAsync("DEBUG SET-ACTIVE-EXPIRE 0", "SET kept 1", "SET stale 1 EX 3600");
        await using var follow = await CatchUpAsync(redis.Url, "--ttl-tolerance", "2h");
        await FlotillaAsync("del stale"); // This stands for its expiry, which the tolerance allows at any time.
        await follow.FinishAsync(0);
        await follow.SaysAsync("compared the counts of the keys without a TTL");
    }

    [Fact, Slow]
    public async Task The_sample_does_not_grow_with_the_data()
    {
        await Redis.FillAsync(6000);
        await using var relay = new Relay(Redis);
        await using var follow = await CatchUpAsync(relay.Url);
        var scans = 0;
        relay.OnScan = _ =>
        {
            Interlocked.Increment(ref scans);
            return Task.FromResult(Fate.Passed);
        };
        await follow.FinishAsync(0);
        await follow.SaysAsync("and compared the key counts");
        Assert.InRange(scans, 1, 3);
    }

    [Fact]
    public async Task Evicted_keys_are_copied_again_when_their_quota_is_removed()
    {
        Assert.Equal(0, (await FlotillaAsync("quota set cache: 1MiB --evict")).Exit);
        await Redis.LuaAsync("for i = 1, 300 do r('SET', 'cache:' .. i, string.rep('v', 10000), 'EX', 1000) end");
        await using var follow = await CatchUpAsync(Redis.Url);
        Assert.Equal(0, (await FlotillaAsync("quota remove cache: --yes")).Exit);
        await follow.SaysAsync("was changed or removed", "caught up");
        await follow.FinishAsync(0);
        await CopyAsync(0, Redis.Url, "--compare-only");
    }

    [Fact, Slow]
    public async Task All_keys_are_compared_again_after_a_period_in_the_mode_async()
    {
        await Redis.DoAsync("SET a 1");
        await using var follow = await CatchUpAsync(Redis.Url);
        Assert.Equal(0, (await FlotillaAsync("mode async")).Exit);
        await follow.SaysAsync("is in the mode async");
        await FlotillaAsync("put a lost"); // This stands for a write that the mode has lost.
        Assert.Equal(0, (await FlotillaAsync("mode raft")).Exit);
        await follow.SaysAsync("was in the mode async", "caught up");
        await follow.FinishAsync(0);
        Assert.Equal("1\n", (await FlotillaAsync("get a")).Out);
    }

    [Fact, Slow]
    public async Task All_keys_are_compared_again_after_a_recovery()
    {
        await using var three = await ProxiedCluster.StartAsync(3, shards: 1, new ManualClock(Pauses.Slept));
        Env = three.Env;
        await Redis.DoAsync("SET a 1");
        await using var follow = await CatchUpAsync(Redis.Url, "--endpoint", $"{three[0].Address}");
        await FlotillaAsync("put a lost"); // This stands for a write that the survivor lacks.
        await three.Nodes.RunAsync(static nodes => nodes[1].KillAsync());
        await three.Nodes.RunAsync(static nodes => nodes[2].KillAsync());
        await three.Nodes.RunAsync(static _ => Claim.PassAsync(30));
        var recovery = await FlotillaAsync($"recover --all-shards --endpoint {three[0].Address} --yes");
        Assert.True(recovery.Exit == 0, recovery.Err);
        await follow.SaysAsync("was recovered", "caught up");
        await follow.FinishAsync(0);
        Assert.Equal("1\n", (await FlotillaAsync("get a")).Out);
    }

    [Fact, Slow]
    public async Task The_new_master_is_followed_although_the_old_one_keeps_running()
    {
        await Redis.DoAsync("CONFIG SET repl-diskless-sync-delay 0");
        await using var replica = await RealRedis.StartAsync("--replicaof", "127.0.0.1", $"{Redis.Port}");
        await Redis.DoAsync("SET a 1", "WAIT 1 0");
        await using var relay = new Relay(Redis);
        await using var follow = await CatchUpAsync(relay.Url);
        await replica.DoAsync("REPLICAOF NO ONE", "SET a 2");
        relay.To = replica;
        await follow.SaysAsync("now leads to another Redis server", "caught up");
        await follow.FinishAsync(0);
        Assert.Equal("2\n", (await FlotillaAsync("get a")).Out);
    }

    [Fact]
    public async Task An_address_that_moves_during_the_final_check_is_not_safe()
    {
        await using var other = await RealRedis.StartAsync();
        await Redis.DoAsync("XADD events 1 n 1");
        await using var relay = new Relay(Redis);
        await using var follow = await CatchUpAsync(relay.Url);

        // After it has caught up, the command reads a stream's state only in the final check.
        relay.Rewrite = commands =>
        {
            relay.To = commands.Contains("XINFO", StringComparison.Ordinal) ? other : relay.To;
            return commands;
        };
        Assert.EndsWith("now leads to another Redis server", (await follow.FinishAsync(12)).Verdict!.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_plain_copy_notices_that_the_address_has_moved()
    {
        await using var other = await RealRedis.StartAsync();
        await Task.WhenAll(Redis.DoAsync("SET a 1"), other.DoAsync("SET a 2"));
        await using var relay = new Relay(Redis);
        relay.AtScan(1, Fate.Passed, () => Task.FromResult(relay.To = other));
        Says("now leads to another Redis server", await CopyAsync(5, relay.Url));
    }

    [Fact]
    public async Task A_plain_comparison_notices_that_Flotilla_has_lost_a_key_after_it_was_compared()
    {
        await Redis.DoAsync("SET a 1", "SELECT 1", "SET b 1");
        await CopyAsync(0, Redis.Url);
        await using var relay = new Relay(Redis);
        relay.AtScan(2, Fate.Passed, () => FlotillaAsync("del a"));
        Assert.Equal(
            ["fewer keys in Flotilla, in database: 1 db0"], Lines(ReportOf(await CopyAsync(7, relay.Url, "--compare-only")).Differences));
    }

    [Theory]
    [InlineData("--compare-only"), InlineData("--force"), InlineData("--follow --force --delete-extra")]
    public async Task The_Redis_port_of_the_target_is_refused_as_the_source(string flags)
    {
        await using var flotilla = await RealCluster.StartAsync(1, shards: 1, resp: true);
        var result = await Terminal.RunAsync(Terminal.Words($"copy-redis redis://{flotilla.Nodes[0].Resp} {flags}"), flotilla.Env);
        Assert.Equal(1, result.Exit);
        Says("is a Redis port of Flotilla itself", result);
    }

    [Fact]
    public async Task The_Redis_port_of_another_cluster_may_be_the_source()
    {
        await using var other = await RealCluster.StartAsync(1, shards: 1, resp: true);
        await Terminal.RunAsync(["put", "a", "1"], other.Env);
        Assert.Equal(1, ReportOf(await CopyAsync(0, $"redis://{other.Nodes[0].Resp}")).Copied);
    }

    private async Task<FollowRun> CatchUpAsync(string url, params string[] flags)
    {
        var follow = new FollowRun(Env, url, ["--quiet-period", "1ms", .. flags]);
        await follow.SaysAsync("caught up");
        return follow;
    }
}
