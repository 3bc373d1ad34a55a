using System.Threading.Channels;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.FromRedis.Following;

/// <summary>What <c>copy-redis --follow</c> applies, what it leaves alone, and when it refuses.</summary>
public sealed class Following_changes : CopyTest
{
    [Theory]
    [InlineData("--follow --compare-only", "can't be combined with --follow")]
    [InlineData("--follow --force", "add --delete-extra")]
    [InlineData("--follow --progress-file x", "can't be combined with --progress-file")]
    [InlineData("--quiet-period 2s", "needs --follow")]
    public async Task Flags_that_contradict_each_other_are_refused(string flags, string message)
    {
        var result = await FlotillaAsync($"copy-redis {Redis.Url} {flags}");
        Assert.Equal(2, result.Exit);
        Says(message, result);
    }

    [Theory]
    [InlineData("ACL SETUSER default -client|tracking", "can't be followed")]
    [InlineData("CONFIG SET notify-keyspace-events Kg$,ACL SETUSER default -client|tracking", "can't be followed")]
    [InlineData("CONFIG SET notify-keyspace-events KA,ACL SETUSER default -client|tracking -config", "can't be followed")]
    [InlineData("ACL SETUSER default -info", "refuses INFO")]
    [InlineData("ACL SETUSER default -ping", "refuses PING")]
    public async Task A_Redis_whose_changes_could_be_missed_is_refused_before_anything_is_written(string setup, string message)
    {
        await Redis.DoAsync(["SET a 1", .. setup.Split(',')]);
        await using var follow = new FollowRun(Env, Redis.Url);
        Says(message, await follow.EndsAsync(1));
        Assert.Equal(3, (await FlotillaAsync("get a")).Exit);
    }

    [Theory]
    [InlineData(-10), InlineData(10)]
    public async Task A_wrong_clock_on_this_machine_does_not_change_how_long_keys_live(int minutes)
    {
        await Redis.DoAsync("RPUSH jobs 1", "EXPIRE jobs 300", "SET token 1 EX 300");
        var env = Env.With(new WrongClock(Clock, TimeSpan.FromMinutes(minutes)));
        await using var follow = new FollowRun(env, Redis.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        await Redis.DoAsync("SADD late 1", "EXPIRE late 300");
        await follow.FinishAsync(0);
        await AssertLiveForAsync(TimeSpan.FromMinutes(5), "jobs", "token", "late");
    }

    [Fact]
    public async Task A_replica_is_refused()
    {
        await using var replica = await RealRedis.StartAsync("--replicaof", "127.0.0.1", $"{Redis.Port}");
        await using var follow = new FollowRun(Env, replica.Url);
        Says("is a replica", await follow.EndsAsync(1));
    }

    [Theory, Slow]
    [InlineData("KA", true)]
    [InlineData("Eg$lshzxet", false)]
    public async Task Keyspace_notifications_replace_tracking(string events, bool hasResp3)
    {
        string[] settings = hasResp3 ? [] : ["--rename-command", "HELLO", ""];
        await using var redis = await RealRedis.StartAsync([.. settings, "--notify-keyspace-events", events]);
        await redis.DoAsync("ACL SETUSER mover on >pw ~* +@read +info +select +ping &* +psubscribe +config|get", "SET flushed 1");
        await using var follow = new FollowRun(Env, $"redis://mover:pw@127.0.0.1:{redis.Port}", "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        await redis.DoAsync("FLUSHDB");
        await follow.SaysAsync("has run FLUSHDB", "caught up");
        await redis.DoAsync("SET old 1", "RENAME old new:name");
        await follow.FinishAsync(0);
        Assert.Equal((3, 3), ((await FlotillaAsync("get flushed")).Exit, (await FlotillaAsync("get old")).Exit));
        Assert.Equal("1\n", (await FlotillaAsync("get new:name")).Out);
    }

    [Fact]
    public async Task A_key_that_can_no_longer_be_copied_is_deleted_and_reported_until_it_is_gone()
    {
        await Redis.DoAsync("SET grows 1", "SET shrinks 12345678901", "SET {redis:1}odd 1");
        await using var follow = new FollowRun(Env, Redis.Url, "--max-value", "10", "--quiet-period", "1ms");
        await follow.SaysAsync("value over --max-value: \"shrinks\"", "caught up");
        await Redis.DoAsync("SET grows 12345678901", "SET shrinks 1");
        var report = await follow.FinishAsync(8);
        Assert.Equal(
            ["key that begins with the prefix of a database: 1 {redis:1}odd", "value over --max-value: 1 grows"], Lines(report.NotCopied));
        Assert.Equal(3, (await FlotillaAsync("get grows")).Exit);
        Assert.Equal("1\n", (await FlotillaAsync("get shrinks")).Out);
    }

    [Fact]
    public async Task Records_are_deleted_only_with_permission_and_never_in_a_database_that_Redis_has_not_used()
    {
        await Redis.DoAsync("SET app:a 1");
        await FlotillaAsync("put {redis:5}app:foreign 1");
        await using var refused = new FollowRun(Env, Redis.Url);
        Says("this cluster holds records", await refused.EndsAsync(1));

        await FlotillaAsync("put app:extra 1");
        await FlotillaAsync("put other 1");
        await using var follow = new FollowRun(Env, Redis.Url, "--force", "--delete-extra", "--match", "app:*", "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        await Redis.DoAsync("SET other 2", "DEL other", "SET app:foreign 2", "DEL app:foreign");
        var report = await follow.FinishAsync(7);
        Assert.Equal(["{redis:5}app:foreign"], Assert.Single(report.Differences).Examples);
        Assert.False(report.Verdict!.Safe);
        Assert.Equal((3, 0), ((await FlotillaAsync("get app:extra")).Exit, (await FlotillaAsync("get other")).Exit));
    }

    [Fact]
    public async Task A_restart_of_Redis_ends_the_command_and_deletes_nothing()
    {
        await Redis.DoAsync("SET a 1");
        await using var restarted = await RealRedis.StartAsync();
        await using var relay = new Relay(Redis);
        await using var follow = new FollowRun(Env, relay.Url);
        await follow.SaysAsync("caught up");
        relay.To = restarted;
        await Redis.DoAsync("CLIENT KILL TYPE normal");
        Says("has lost no keys", await follow.EndsAsync(5));
        Assert.Equal("1\n", (await FlotillaAsync("get a")).Out);
    }

    [Fact, Slow]
    public async Task A_master_of_a_Redis_Cluster_that_comes_back_empty_at_another_address_ends_the_command()
    {
        string[] settings = ["--cluster-enabled", "yes", "--cluster-port", "PORT"];
        await using var before = await RealRedis.StartAsync(settings);
        await using var after = await RealRedis.StartAsync(settings);
        await Task.WhenAll(before.DoAsync("CLUSTER ADDSLOTSRANGE 0 16383"), after.DoAsync("CLUSTER ADDSLOTSRANGE 0 16383"));
        await Connecting.UntilServingAsync(before, after);
        await before.DoAsync("SET a 1");
        await using var relay = new Relay(before);
        await using var follow = new FollowRun(Env, relay.Url);
        await follow.SaysAsync("caught up");
        relay.To = after;
        await before.DoAsync("CLIENT KILL TYPE normal");
        Says("has restarted or was removed", await follow.EndsAsync(5));
        Assert.Equal("1\n", (await FlotillaAsync("get a")).Out);
    }

    [Fact, Slow]
    public async Task After_a_failover_the_new_master_is_followed()
    {
        await Redis.DoAsync("CONFIG SET repl-diskless-sync-delay 0");
        await using var replica = await RealRedis.StartAsync("--replicaof", "127.0.0.1", $"{Redis.Port}");
        await Redis.DoAsync("SET a 1", "WAIT 1 0");
        await using var relay = new Relay(Redis);
        await using var follow = new FollowRun(Env, relay.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        await replica.DoAsync("REPLICAOF NO ONE", "SET a 2");
        relay.To = replica;
        await Redis.DoAsync($"REPLICAOF 127.0.0.1 {replica.Port}");
        await follow.SaysAsync("Changes may have been missed", "caught up");
        await follow.FinishAsync(0);
        Assert.Equal("2\n", (await FlotillaAsync("get a")).Out);
    }

    [Fact]
    public async Task A_late_effect_of_a_write_with_an_unknown_outcome_is_repaired_in_the_final_check()
    {
        await using var follow = new FollowRun(Env, Redis.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        var puts = Channel.CreateUnbounded<string>();
        var isFirst = 1;
        Cluster[0].Script = seen => seen.Method is "PUT" && puts.Writer.TryWrite(seen.Key) && Interlocked.Exchange(ref isFirst, 0) == 1
            ? new Twist.Break(Apply: false)
            : null;

        // The worker takes the second key only after its retry of the first has succeeded.
        foreach (var key in (string[])["a", "b"])
        {
            await Redis.DoAsync($"SET {key} new");
            await puts.Reader.ReadAllAsync(TestContext.Current.CancellationToken)
                .FirstAsync(put => put == key, TestContext.Current.CancellationToken);
        }

        Assert.Equal("new\n", (await FlotillaAsync("get a")).Out);

        await FlotillaAsync("put a old"); // This stands for the attempt whose connection broke.
        await follow.FinishAsync(0);
        Assert.Equal("new\n", (await FlotillaAsync("get a")).Out);
    }

    [Fact, Slow]
    public async Task It_shows_its_lag_and_how_long_Redis_has_been_idle()
    {
        await Redis.DoAsync("SET a 1");
        await using var follow = new FollowRun(Env, Redis.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("following: lag 0.0 s, 0 keys waiting, 0 changes/s, no writes for ");
        Assert.Equal(1, (await follow.FinishAsync(0)).Compared);
    }
}
