using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Redis;
using Flotilla.Testing.Machines;

namespace Flotilla.Cli.Tests.FromRedis;

/// <summary>What <c>flotilla copy-redis</c> copies, reports and compares.</summary>
public sealed class Copying_keys : CopyTest
{
    [Fact, Slow]
    public async Task Strings_and_hashes_of_any_bytes_arrive_with_their_expiry()
    {
        await Redis.DoAsync("SET empty ", "HSET hash b 2 a 1", "PEXPIREAT hash 4000000000000", "SET far 1 PXAT 9000000000000000000");
        await Redis.LuaAsync(@"r('SET', '\0\255\r\n', '\254\0') r('SET', 'longest', string.rep('\1', 1048576))");
        await Redis.LuaAsync(@"r('HSET', 'pairs', '\255', '\254\0')");
        var report = ReportOf(await CopyAsync(0, Redis.Url));
        Assert.Equal((6, 6), (report.Copied, report.Compared));
        Assert.False(File.Exists(ProgressFile));

        var cancel = TestContext.Current.CancellationToken;
        using var client = new FlotillaClient(Cluster.Options);
        Assert.Equal([254, 0], (await client.GetAsync(new byte[] { 0, 255, 13, 10 }, cancel: cancel)).Value.ToArray());
        Assert.Null((await client.ListAsync("empty"u8.ToArray(), 1, null, cancel)).Document!.Items[0].ExpiresAtMs);
        var hash = (await client.ListAsync("hash"u8.ToArray(), 1, null, cancel)).Document!.Items[0];
        Assert.InRange(hash.ExpiresAtMs!.Value - 4_000_000_000_000, -60_000, 60_000);
        Assert.Equal(("""{"b":"2","a":"1"}""", "hash"), (hash.Value, hash.Type));
        var far = (await client.ListAsync("far"u8.ToArray(), 1, null, cancel)).Document!.Items[0];
        Assert.InRange(far.ExpiresAtMs!.Value - 9_000_000_000_000_000_000, -60_000, 60_000);
    }

    [Theory]
    [InlineData(-10), InlineData(10)]
    public async Task A_wrong_clock_on_this_machine_changes_neither_the_expiry_nor_its_comparison(int minutes)
    {
        await Redis.DoAsync("RPUSH jobs 1", "EXPIRE jobs 300", "SET token 1 EX 300");
        Env = Env.With(new WrongClock(Clock, TimeSpan.FromMinutes(minutes)));
        await CopyAsync(0, Redis.Url);
        await AssertLiveForAsync(TimeSpan.FromMinutes(5), "jobs", "token");
    }

    [Fact]
    public async Task A_cluster_whose_clock_differs_from_that_of_Redis_keeps_keys_for_as_long()
    {
        await Cluster.Nodes.RunAsync(static nodes =>
        {
            nodes[0].Host.ClockOffset += TimeSpan.FromMinutes(10);
            return Claim.PassAsync(5); // The shards adopt the new time.
        });
        await Redis.DoAsync("RPUSH jobs 1", "EXPIRE jobs 300", "SET token 1 EX 300");
        await CopyAsync(0, Redis.Url);
        await AssertLiveForAsync(TimeSpan.FromMinutes(5), "jobs", "token");
    }

    [Fact, Slow]
    public async Task An_expiry_that_the_mode_shortens_is_reported_and_does_not_stop_the_copy()
    {
        await Redis.DoAsync("SET far 1 PXAT 9000000000000000000");
        Assert.Equal(0, (await FlotillaAsync("mode quorum")).Exit);
        Assert.Equal(["other expiry: 1 far"], Lines(ReportOf(await CopyAsync(7, Redis.Url)).Differences));
    }

    [Fact, Slow]
    public async Task A_copy_into_one_database_leaves_the_others_alone()
    {
        await Redis.DoAsync("MSET a 1 b 2");
        await CopyAsync(0, Redis.Url);
        Assert.Equal(2, ReportOf(await CopyAsync(0, Redis.Url, "--into-database", "shop")).Copied);
        await Redis.DoAsync("DEL b");
        Assert.Equal(1, ReportOf(await CopyAsync(0, Redis.Url, "--force", "--delete-extra")).Deleted);
        Assert.Equal(1, ReportOf(await CopyAsync(0, Redis.Url, "--force", "--delete-extra", "--into-database", "shop")).Deleted);
        Assert.Equal("a\t1\n{redis:shop}a\t1\n", (await FlotillaAsync("scan")).Out);
    }

    [Fact, Slow]
    public async Task What_cannot_be_copied_is_reported_and_huge_values_are_never_fetched()
    {
        var marked = HashValue.Encode([new HashField("a"u8.ToArray(), "1"u8.ToArray())]);
        await Redis.DoAsync("SET fine 1", "SETRANGE \u001b[2J 1000 x", "SET  x");
        await Redis.LuaAsync($$"""
            r('SET', string.rep('k', 4097), 1) r('SET', 'marked', '{{string.Concat(marked.Select(static b => $"\\{b:000}"))}}')
            r('SETRANGE', 'huge', 2000000, 'x') r('HSET', 'wide', 'f', string.rep('x', 2000000))
            r('HSET', 'just', 'f', string.rep('x', 990))
            """);
        await Redis.DoAsync("SELECT 3", "MSET a 1 b 2");
        await using var relay = new Relay(Redis);
        var report = ReportOf(await CopyAsync(8, $"{relay.Url}/0", "--max-value", "1000"));
        Assert.Equal(2, report.Copied);
        Assert.Equal(
            [
                "empty key: 1 ", "in other databases: 2 db3", $"key over --max-key: 1 {new string('k', 80)}…",
                "string that begins with Flotilla's mark of a hash: 1 marked", @"value over --max-value: 3 \u001b[2J huge wide",
            ],
            Lines(report.NotCopied));
        Assert.InRange(relay.ReplyBytes, 1, 200_000);
    }

    [Fact, Slow]
    public async Task A_value_over_the_limit_of_the_nodes_does_not_stop_the_copy()
    {
        await Redis.DoAsync("SET fine 1", "SETRANGE large 1100000 x");
        var copy = await CopyAsync(7, Redis.Url, "--max-value", "2MiB");
        Says("Flotilla refuses large", copy);
        Assert.Equal(["missing in Flotilla: 1 large"], Lines(ReportOf(copy).Differences));
    }

    [Fact, Slow]
    public async Task A_comparison_names_each_kind_of_difference_and_a_second_copy_removes_them()
    {
        await Redis.DoAsync("MSET value 1 type 1 gone 1 huge 1 endless 1", "SET later 1 EX 1000", "HSET order a 1 b 2", "HSET field a 1");
        await CopyAsync(0, Redis.Url);
        await Redis.DoAsync("DEL type gone order", "MSET value 2 new 1", "HSET type a 1", "SETBIT huge 9000000 1", "HSET order b 2 a 1");
        await Redis.DoAsync("HSET field a 2", "EXPIRE endless 1000", "EXPIRE later 2000");
        Assert.Equal(
            [
                "missing in Flotilla: 1 new", "only in Flotilla: 1 gone", "other expiry: 2 endless later", "other type: 1 type",
                "other value: 2 field value", "stale in Flotilla, and can't be copied: 1 huge",
            ],
            Lines(ReportOf(await CopyAsync(7, Redis.Url, "--compare-only")).Differences));
        Assert.Contains("differences: 8\n", (await FlotillaAsync($"copy-redis {Redis.Url} --compare-only")).Out, StringComparison.Ordinal);

        Says("this cluster holds records", await CopyAsync(1, Redis.Url));
        await Redis.DoAsync("DEL huge");
        Assert.Equal(["only in Flotilla: 2 gone huge"], Lines(ReportOf(await CopyAsync(7, Redis.Url, "--force")).Differences));
        Assert.Equal(2, ReportOf(await CopyAsync(0, Redis.Url, "--force", "--delete-extra")).Deleted);
        Assert.Equal(3, (await FlotillaAsync("get gone")).Exit);
    }

    [Fact]
    public async Task Only_matching_keys_are_copied_or_deleted_and_an_empty_Redis_deletes_nothing()
    {
        await FlotillaAsync("put user:1:mail mine");
        await FlotillaAsync("put user:2:name old");
        Says("Nothing was deleted", await CopyAsync(1, Redis.Url, "--force", "--delete-extra"));
        await CopyAsync(2, Redis.Url, "--compare-only", "--delete-extra");
        await Redis.DoAsync("MSET user:1:name ann user:1:mail theirs other 1");
        await CopyAsync(0, Redis.Url, "--match", "user:*:name", "--force", "--delete-extra");
        Assert.Equal("user:1:mail\tmine\nuser:1:name\tann\n", (await FlotillaAsync("scan")).Out);
    }
}
