using System.Collections.Concurrent;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;

namespace Flotilla.Cli.Tests.FromRedis.Following;

/// <summary>The final check of <c>copy-redis --follow</c>.</summary>
public sealed class The_verdict : CopyTest
{
    [Fact]
    public async Task It_is_not_safe_while_writers_run()
    {
        await using var writer = new MixedWriter(Redis, "", 0, 1);
        await using var follow = new FollowRun(Env, Redis.Url, "--quiet-period", "1h");
        await follow.SaysAsync("caught up");
        var verdict = (await follow.FinishAsync(12)).Verdict!;
        Assert.False(verdict.Safe);
        Assert.StartsWith("Redis is still being written", verdict.Reason, StringComparison.Ordinal);
    }

    [Theory, Slow]
    [InlineData("*", "SET app:a 2", 12)]
    [InlineData("*", "MULTI,RPUSH jobs 1,LPOP jobs,EXEC", 12)]
    [InlineData("*", "XREADGROUP GROUP workers ann STREAMS app:events >", 12)]
    [InlineData("*", "SWAPDB 0 1", 12)]
    [InlineData("app:*", "EXPIRE app:a 1000", 12)]
    [InlineData("app:*", "DEL app:a", 12)]
    [InlineData("app:*", "MULTI,RPUSH app:jobs 1,LPOP app:jobs,EXEC", 12)]
    [InlineData("app:*", "SET other 1", 0)]
    public async Task A_write_during_the_final_check_counts_unless_its_key_is_not_copied(string match, string commands, int exit)
    {
        await Redis.DoAsync("SET app:a 1", "XADD app:events 1 n 1", "XGROUP CREATE app:events workers 0");
        var isArmed = 0;
        await using var relay = new Relay(Redis)
        {
            // After it has caught up, the command reads a stream's state only in the final check.
            OnCommands = sent => sent.Contains("XINFO", StringComparison.Ordinal) && Interlocked.Exchange(ref isArmed, 0) == 1
                ? Redis.DoAsync(commands.Split(','))
                : Task.CompletedTask,
        };
        await using var follow = new FollowRun(Env, relay.Url, "--match", match, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        Volatile.Write(ref isArmed, 1);
        Assert.Equal(exit == 0, (await follow.FinishAsync(exit)).Verdict!.Safe);
        Assert.Equal(0, Volatile.Read(ref isArmed));
    }

    [Fact]
    public async Task A_single_write_in_the_middle_of_a_poll_counts_although_another_database_has_keys()
    {
        await Redis.DoAsync("SET a 1", "XADD events 1 n 1", "SELECT 1", "SET uncopied 1", "SELECT 0");

        // The final check reads the stream's state. A poll sends PING after it has read the counters, and before it takes the keys.
        var awaited = new ConcurrentQueue<string>();
        await using var relay = new Relay(Redis)
        {
            OnCommands = sent => awaited.TryPeek(out var next) && sent.Contains(next, StringComparison.Ordinal)
                && awaited.TryDequeue(out var seen) && seen is "PING"
                    ? Redis.DoAsync("SET a 2")
                    : Task.CompletedTask,
        };
        await using var follow = new FollowRun(Env, $"{relay.Url}/0", "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        awaited = new(["XINFO", "PING"]);
        Assert.Equal("Redis is still being written, for example \"a\"", (await follow.FinishAsync(12)).Verdict!.Reason);
    }

    [Fact]
    public async Task A_check_that_ends_early_prints_no_count_of_differences()
    {
        await using var writer = new MixedWriter(Redis, "", 0);
        await using var follow = FollowRun.WithText(Env, Redis.Url, "--quiet-period", "1h");
        await follow.SaysAsync("caught up");
        await follow.InterruptAsync();
        Assert.StartsWith("NOT safe to switch", (await follow.EndsAsync(12)).Out, StringComparison.Ordinal);
    }

    [Fact, Slow]
    public async Task Keys_that_expire_during_the_final_check_are_no_writes()
    {
        await using var follow = new FollowRun(Env, Redis.Url);
        await follow.SaysAsync("caught up");

        // Database 1 has the same keys without an expiry.
        await Redis.LuaAsync("for i = 1, 100 do r('SELECT', 0) r('SET', i, 1, 'PX', 20 * i) r('SELECT', 1) r('SET', i, 1) end");
        Assert.True((await follow.FinishAsync(0)).Verdict!.Safe);
        Assert.Equal("1\n", (await FlotillaAsync("get {redis:1}1")).Out);
    }

    [Fact]
    public async Task A_write_that_arrives_after_its_connection_broke_does_not_replace_a_newer_list()
    {
        await using var follow = new FollowRun(Env, Redis.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        var node = Cluster[0];
        Seen? delayed = null;
        node.Script = seen => seen.Path == "/redis" && Interlocked.CompareExchange(ref delayed, seen, null) is null
            ? new Twist.Break(Apply: false)
            : null;
        await Redis.DoAsync("RPUSH jobs 1");
        await node.UntilAsync(() => node.Applied.Count == 1, "the retry has stored the list");
        await Redis.DoAsync("RPUSH jobs 2");
        await node.UntilAsync(() => node.Applied.Count == 2, "the longer list is stored");

        using var client = new FlotillaClient(new FlotillaClientOptions { Endpoints = [node.Address] });
        var late = await client.SendRedisAsync("jobs"u8.ToArray(), delayed!.Body, cancel: TestContext.Current.CancellationToken);
        Assert.Equal(CallOutcome.Ok, late.Outcome);

        Assert.True((await follow.FinishAsync(0)).Verdict!.Safe);
        await CopyAsync(0, Redis.Url, "--compare-only");
    }

    [Fact]
    public async Task Keys_that_a_quota_has_evicted_count_as_not_copied()
    {
        Assert.Equal(0, (await FlotillaAsync("quota set cache: 1MiB --evict")).Exit);
        await Redis.LuaAsync("for i = 1, 300 do r('SET', 'cache:' .. i, string.rep('v', 10000)) end");
        await using var follow = new FollowRun(Env, Redis.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        var finding = Assert.Single((await follow.FinishAsync(8)).NotCopied);
        Assert.Equal(("evicted by the quota of this prefix", "cache:"), (finding.Reason, Assert.Single(finding.Examples)));
    }

    [Fact]
    public async Task A_shard_in_the_mode_async_is_not_safe_and_is_refused_at_the_start()
    {
        await Redis.DoAsync("SET a 1");
        await using var follow = new FollowRun(Env, Redis.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        Assert.Equal(0, (await FlotillaAsync("mode async")).Exit);
        Assert.Contains("mode async", (await follow.FinishAsync(12)).Verdict!.Reason, StringComparison.Ordinal);

        await using var refused = new FollowRun(Env, Redis.Url, "--force", "--delete-extra");
        Says("can lose acknowledged writes. Nothing was written", await refused.EndsAsync(1));
    }

    [Fact]
    public async Task Changes_of_consumer_groups_are_copied_although_Redis_does_not_report_them()
    {
        await Redis.DoAsync("XADD events 1 n 1", "XADD events 2 n 2");
        await using var follow = new FollowRun(Env, Redis.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        await Redis.DoAsync("XGROUP CREATE events workers 0", "XREADGROUP GROUP workers ann STREAMS events >", "XACK events workers 1");
        Assert.Equal(2, (await follow.FinishAsync(0)).Copied);
        await CopyAsync(0, Redis.Url, "--compare-only");
    }

    [Fact]
    public async Task Ctrl_C_before_it_has_caught_up_gives_no_verdict()
    {
        await Redis.DoAsync("SET a 1");
        var scanning = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        await using var relay = new Relay(Redis);
        relay.AtScan(2, Fate.Swallowed, () => Task.FromResult(scanning.TrySetResult()));
        await using var follow = new FollowRun(Env, relay.Url);
        await scanning.Task;
        await follow.InterruptAsync();
        var result = await follow.EndsAsync(130);
        Says("It is not safe to switch", result);
        Assert.Empty(result.Out);
    }

    [Fact]
    public async Task Ctrl_C_during_a_later_comparison_waits_for_its_end()
    {
        await Redis.DoAsync("SET a 1");
        await using var relay = new Relay(Redis);
        await using var follow = new FollowRun(Env, relay.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        relay.OnScan = async _ =>
        {
            await follow.InterruptAsync();
            return Fate.Passed;
        };
        await Redis.DoAsync("MULTI", "CLIENT KILL TYPE normal", "SET a 2", "EXEC");
        await follow.EndsAsync(0);
        Assert.Equal("2\n", (await FlotillaAsync("get a")).Out);
    }
}
