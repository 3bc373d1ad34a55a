using Flotilla.Cli.Tests.Fakes;
using Flotilla.Cli.Tests.FromRedis.Following;

namespace Flotilla.Cli.Tests.FromRedis;

/// <summary><c>flotilla copy-redis</c> with features that Flotilla lacks. The mocks answer like Redis 8.8 and Valkey 9.1.</summary>
public sealed class Newer_servers : CopyTest
{
    private const string ReleasedEntries = "stream whose released entries (XNACK) get a consumer with an empty name: 1 jobs";

    // Shows the only pending entry as XNACK leaves it.
    private static readonly Func<string, string> WithReleasedEntry = Relay.Answering(
        ("XPENDING jobs workers", "return {1, '1-1', '1-1', {}}"),
        ("XPENDING jobs workers 0 1-1 200", "return {{'1-1', '', -1, 1}}"));

    [Fact]
    public async Task A_released_stream_entry_is_reported_and_can_be_claimed_at_once()
    {
        await AddPendingEntryAsync();
        await using var flotilla = await RealCluster.StartAsync(1, shards: 1, resp: true);
        Env = flotilla.Env;
        await using var relay = new Relay(Redis) { Rewrite = WithReleasedEntry };
        Assert.Equal([ReleasedEntries], Lines(ReportOf(await CopyAsync(8, relay.Url)).NotCopied));
        using var client = await RedisConnection.OpenAsync(flotilla.Nodes[0].Resp!.Value);
        Assert.Contains("1-1", await client.CallAsync("XCLAIM jobs workers bob 3600000 1-1 JUSTID".Split(' ')), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_released_stream_entry_is_not_blamed_on_writers_and_its_stream_is_still_followed()
    {
        await AddPendingEntryAsync();
        await using var relay = new Relay(Redis) { Rewrite = WithReleasedEntry };
        await using var follow = new FollowRun(Env, relay.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        await Redis.DoAsync("XGROUP CREATE jobs later 0");
        Assert.Equal([ReleasedEntries], Lines((await follow.FinishAsync(8)).NotCopied));
        await CopyAsync(8, relay.Url, "--compare-only");
    }

    [Fact]
    public async Task Consumer_groups_that_the_copy_cannot_reproduce_are_a_difference_and_no_write()
    {
        await AddPendingEntryAsync();

        // The entry's consumer is not among the consumers, but Flotilla adds it.
        await using var relay = new Relay(Redis) { Rewrite = Relay.Answering(("XINFO CONSUMERS jobs workers", "return {}")) };
        await using var follow = new FollowRun(Env, relay.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        Assert.Equal(["other consumer groups: 1 jobs"], Lines((await follow.FinishAsync(7)).Differences));
    }

    [Theory]
    [InlineData("'iids-tracked', 0, 'idmp-duration', 100", null)]
    [InlineData("'iids-tracked', 1, 'idmp-duration', 100", "stream that is copied without the IDs of its idempotent producers (IDMP)")]
    [InlineData("'max-age', 60, 'unused', 0", "stream that is copied without its unknown property max-age")]
    public async Task A_stream_with_further_state_is_not_called_equal(string fields, string? loss)
    {
        await Redis.DoAsync("XADD jobs 1-1 n 1");
        var info = $"local t = r('XINFO', 'STREAM', 'jobs') for _, v in ipairs({{{fields}}}) do t[#t + 1] = v end return t";
        await using var relay = new Relay(Redis) { Rewrite = Relay.Answering(("XINFO STREAM jobs", info)) };
        var report = ReportOf(await CopyAsync(loss is null ? 0 : 8, relay.Url));
        Assert.Equal(loss, report.NotCopied.SingleOrDefault()?.Reason);
    }

    [Theory]
    [InlineData("subexpiry"), InlineData("keys_with_volatile_items")]
    public async Task No_hash_is_copied_if_Redis_hides_which_fields_expire(string counter)
    {
        await Redis.DoAsync("HSET user token 1");
        await using var relay = WithKeyspace($"db0:keys=1,expires=0,avg_ttl=0,{counter}=1");
        Says("refuses HPTTL", await CopyAsync(1, relay.Url));
        Assert.Equal(3, (await FlotillaAsync("get user")).Exit);
    }

    [Fact]
    public async Task An_unknown_kind_of_expiry_is_not_called_equal()
    {
        await Redis.DoAsync("SADD online ann");
        await using var relay = WithKeyspace("db0:keys=1,expires=0,avg_ttl=0,subexpiry=0,expiring_members=1,hits=5");
        Assert.Equal(
            ["copied without an unknown kind of expiry (expiring_members), in database: 1 db0"],
            Lines(ReportOf(await CopyAsync(8, relay.Url)).NotCopied));
    }

    [Fact]
    public async Task A_key_of_an_unknown_type_is_reported_and_explains_the_lower_count()
    {
        await Redis.DoAsync("MSET a 1 scores 1");
        await using var relay = new Relay(Redis) { Rewrite = Relay.Answering(("TYPE scores", "return {ok = 'array'}")) };
        await using var follow = new FollowRun(Env, relay.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        Assert.Equal(["type array: 1 scores"], Lines((await follow.FinishAsync(8)).NotCopied));
    }

    [Fact]
    public async Task All_databases_of_a_Valkey_cluster_are_copied_and_followed()
    {
        await Redis.DoAsync("SET a 0", "SELECT 3", "SET a 3");
        await using var relay = new Relay(Redis);
        var slots = $"return {{{{0, 16383, {{'127.0.0.1', {new Uri(relay.Url).Port}}}}}}}";
        relay.Rewrite = Relay.Answering(("INFO cluster", "return 'cluster_enabled:1'"), ("CLUSTER SLOTS", slots));
        Assert.Equal(2, ReportOf(await CopyAsync(0, relay.Url)).Copied);

        await using var follow = new FollowRun(Env, relay.Url, "--force", "--delete-extra", "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        await Redis.DoAsync("SELECT 5", "SET a 5");
        await follow.FinishAsync(0);
        Assert.Equal("a\t0\n{redis:3}a\t3\n{redis:5}a\t5\n", (await FlotillaAsync("scan")).Out);
    }

    [Theory]
    [InlineData("GEOADD places 1 1 home,MOVE places 1,BGSAVE", "commands that Flotilla lacks: GEOADD, MOVE.")]
    [InlineData("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lfu", "(maxmemory-policy allkeys-lfu), but Flotilla then refuses")]
    [InlineData("CONFIG SET notify-keyspace-events Ex", "CONFIG SET notify-keyspace-events xE")]
    public async Task Commands_and_settings_that_Flotilla_lacks_get_a_warning(string setup, string warning)
    {
        await Redis.DoAsync(["SET a 1", .. setup.Split(',')]);
        Assert.Contains(warning, Assert.Single(ReportOf(await CopyAsync(0, Redis.Url)).Warnings), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Following_warns_before_it_copies_and_again_in_its_verdict()
    {
        await Redis.DoAsync("GEOADD places 1 1 home");
        await using var follow = FollowRun.WithText(Env, Redis.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("warning: Redis has run commands that Flotilla lacks: GEOADD.", "copied 1 key in", "caught up");
        await Redis.DoAsync("FUNCTION LOAD #!lua\tname=f\nredis.register_function('f',function()end)", "FCALL f 0");
        await follow.InterruptAsync();
        var output = (await follow.EndsAsync(0)).Out;
        Assert.Contains("warning: Redis has run commands that Flotilla lacks: FCALL, FUNCTION, GEOADD.", output, StringComparison.Ordinal);
        Assert.Contains("warning: Redis has functions", output, StringComparison.Ordinal);
        Assert.EndsWith("so read the warnings first\n", output, StringComparison.Ordinal);
    }

    private Task<string> AddPendingEntryAsync() =>
        Redis.DoAsync("XADD jobs 1-1 n 1", "XGROUP CREATE jobs workers 0", "XREADGROUP GROUP workers ann STREAMS jobs >");

    private Relay WithKeyspace(string line) => new(Redis) { Rewrite = Relay.Answering(("INFO keyspace", $"return '{line}'")) };
}
