using System.Text;
using System.Text.RegularExpressions;
using Flotilla.Backup.Rebuild;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;

namespace Flotilla.Cli.Tests.FromRedis;

/// <summary>Collections go from a Redis into nodes without a Redis port, and from there through a backup.</summary>
public sealed class Copying_collections : CopyTest
{
    private const string LongList = "for i = 1, 3000 do r('RPUSH', 'jobs', i) end";

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact, Slow]
    public async Task Every_type_and_database_survives_a_copy_a_backup_and_a_restore()
    {
        await Redis.LuaAsync("""
            for i = 1, 1200 do
                r('RPUSH', 'list', i % 7) r('SADD', '\255\255{set', '\0' .. i) r('ZADD', 'zset', i / 3, i)
                r('HSET', 'hash', i, string.rep('x', 1000)) r('XADD', 'stream', i, 'a', i, 'a', '')
            end
            r('ZADD', 'zset', '-inf', 'low', 'inf', 'high', '1e-300', '') r('PEXPIREAT', 'list', '4000000000000')
            """);
        await Redis.DoAsync(
            "XGROUP CREATE stream one 0", "XGROUP CREATE stream two 5", "XGROUP CREATECONSUMER stream two idle",
            "XREADGROUP GROUP one ann COUNT 450 STREAMS stream >", "XREADGROUP GROUP two bob COUNT 9 STREAMS stream >",
            "XCLAIM stream one eve 0 8", "XACK stream one 9", "XDEL stream 7 1200", "XTRIM stream MINID 3",
            "XGROUP CREATE empty group $ MKSTREAM", "XADD trimmed 5 a 1", "XGROUP CREATE trimmed group 0",
            "XREADGROUP GROUP group ann STREAMS trimmed >", "XTRIM trimmed MAXLEN 0", "SELECT 3", "RPUSH  a b", "SET text 1", "SELECT 0");
        Assert.Equal(9, ReportOf(await CopyAsync(0, Redis.Url)).Copied);

        await using var restored = await RealCluster.StartAsync(1, shards: 1, resp: true);
        await SucceedAsync($"backup {PathOf("first")}");
        Env = restored.Env;
        Says("restored 9 of 9 records", await SucceedAsync($"restore {PathOf("first")}"));
        await CopyAsync(0, Redis.Url, "--compare-only");
        using var client = await RedisConnection.OpenAsync(restored.Nodes[0].Resp!.Value);
        string[] reads =
        [
            "LRANGE list 0 -1", "PERSIST list", "TTL zset", "ZRANGE zset 0 -1", "HLEN hash", "XRANGE stream - +", "XPENDING stream one",
            "XPENDING stream two", "XPENDING trimmed group", "XINFO GROUPS stream", "XINFO STREAM stream", "XINFO STREAM trimmed", "DBSIZE",
        ];
        foreach (var read in reads)
        {
            Assert.Equal(WithoutTree(await Redis.DoAsync(read)), WithoutTree(await client.CallAsync(read.Split(' '))));
        }

        var first = await SucceedAsync($"backup --verify {PathOf("first")}");
        Says("whole: 9 records", first);
        Says(first.Err.Split("content")[1], await SucceedAsync($"backup {PathOf("second")}"));

        static string WithoutTree(string? reply) => Regex.Replace(reply!, @"radix-tree-\w+ :\d+", "", default, Regex.InfiniteMatchTimeout);
    }

    [Fact, Slow]
    public async Task One_database_of_an_incremental_backup_is_restored_with_its_collections()
    {
        var elements = string.Join(' ', Enumerable.Range(0, 3000));
        await Redis.DoAsync($"RPUSH other {elements}", "SELECT 1", $"RPUSH list {elements}", "SET a 1");
        await CopyAsync(0, Redis.Url);
        var folder = Terminal.TempDir() + "/";
        await SucceedAsync($"backup {folder} --incremental");
        await SucceedAsync("put {redis:1}a 2");
        Says("bytes of changes", await SucceedAsync($"backup {folder} --incremental"));
        await SucceedAsync("del --prefix {redis:1}");
        await SucceedAsync("del other");
        await SucceedAsync("put newer stays");

        Says("restored 2 of 2 records", await SucceedAsync($"restore {folder} --database 1"));
        Assert.Equal("newer\n{redis:1}a\n{redis:1}list\n", (await SucceedAsync("scan --keys")).Out);
        Assert.Equal("2", (await SucceedAsync("get {redis:1}a")).Out.Trim());
        Assert.Equal(3000, (await SucceedAsync("elements {redis:1}list")).Out.Count(static c => c == '\n'));

        Says("restored 2 of 2 records", await SucceedAsync($"restore {folder} --database 1 --as-database old"));
        Assert.Equal(3000, (await SucceedAsync("elements {redis:old}list")).Out.Count(static c => c == '\n'));
        Says("restored 1 of 1 records", await SucceedAsync($"restore {folder} --prefix oth --as-prefix {{redis:old}}anoth"));
        Assert.Equal(3000, (await SucceedAsync("elements {redis:old}another")).Out.Count(static c => c == '\n'));
        Says("holds records", await Terminal.RunAsync(["restore", folder, "--database", "1", "--as-database", "old"], Env));

        var tooLong = await Terminal.RunAsync(["restore", folder, "--database", "1", "--as-prefix", new string('x', 5000)], Env);
        Says("2 of 2 records can't be restored", tooLong);

        Says("holds records, such as newer", await Terminal.RunAsync(["restore", folder, "--database", "0"], Env));
        await SucceedAsync("del newer");
        Says("restored 1 of 1 records", await SucceedAsync($"restore {folder} --database 0"));
    }

    [Fact]
    public async Task A_comparison_finds_one_other_element_and_spares_a_database_that_Redis_has_emptied()
    {
        await Redis.DoAsync("RPUSH list a b", "SADD set a", "ZADD zset 1 a", "SADD type a", "XADD stream 1 a 1");
        await Redis.DoAsync("XGROUP CREATE stream g 0", "XREADGROUP GROUP g ann STREAMS stream >", "SELECT 1", "SADD old a");
        await CopyAsync(0, Redis.Url);
        await Redis.DoAsync("FLUSHDB", "SELECT 0", "RPOPLPUSH list list", "DEL set type", "SADD set b", "ZADD zset 2 a", "RPUSH type a");
        await Redis.DoAsync("XACK stream g 1", "SADD new a");
        Assert.Equal(
            ["missing in Flotilla: 1 new", "only in Flotilla: 1 {redis:1}old", "other type: 1 type", "other value: 4 list set stream zset"],
            Lines(ReportOf(await CopyAsync(7, Redis.Url, "--compare-only")).Differences));
        Assert.Equal(
            ["only in Flotilla, and not deleted since their database is empty in Redis: 1 {redis:1}old"],
            Lines(ReportOf(await CopyAsync(7, Redis.Url, "--force", "--delete-extra")).Differences));
    }

    [Fact]
    public async Task A_collection_with_an_element_over_the_limit_is_reported_and_leaves_nothing()
    {
        await Redis.LuaAsync($"{LongList} r('RPUSH', 'jobs', string.rep('x', 1100000))");
        Assert.Equal(["value over --max-value: 1 jobs"], Lines(ReportOf(await CopyAsync(8, Redis.Url)).NotCopied));
        Assert.Equal("", (await SucceedAsync("scan")).Out);
    }

    [Fact, Slow]
    public async Task A_group_with_more_consumers_than_a_command_can_list_is_copied_and_compared()
    {
        await Redis.DoAsync("XADD s 1 a 1", "XGROUP CREATE s g 0", "XREADGROUP GROUP g ann STREAMS s >");
        await Redis.LuaAsync("for i = 1, 20 do r('XGROUP', 'CREATECONSUMER', 's', 'g', i .. string.rep('x', 900000)) end");
        Says("only counted", await CopyAsync(0, Redis.Url));
        await Redis.DoAsync("XGROUP CREATECONSUMER s g bob");
        Assert.Equal(["other value: 1 s"], Lines(ReportOf(await CopyAsync(7, Redis.Url, "--compare-only")).Differences));
    }

    // The list takes four requests, and a fifth to rename it.
    [Theory, Slow, InlineData(1), InlineData(3), InlineData(5)]
    public async Task A_lost_answer_adds_no_element_twice(int lost)
    {
        await Redis.LuaAsync(LongList);
        Cluster[0].Script = seen => seen.Path is "/redis" && --lost == 0 ? new Twist.Break(Apply: true) : null;
        await CopyAsync(0, Redis.Url);
        Assert.Equal(string.Concat(Enumerable.Range(1, 3000).Select(static i => $"{i}\n")), (await SucceedAsync("elements jobs")).Out);
    }

    [Fact, Slow]
    public async Task An_interrupted_restore_leaves_the_old_record_and_the_next_one_leaves_no_part()
    {
        await Redis.LuaAsync(LongList);
        await CopyAsync(0, Redis.Url);
        await SucceedAsync($"backup {PathOf("file")}");
        await SucceedAsync("put jobs old");
        using var stop = new CancellationTokenSource();
        Cluster[0].Answered = seen =>
        {
            if (seen.Path is "/redis")
            {
                stop.Cancel();
            }
        };
        Says("stopped after 0 of 1", await Terminal.RunUntilAsync(["restore", PathOf("file"), "--force"], Env, null, stop.Token));
        Assert.StartsWith("jobs\told\njobs.partial-", (await SucceedAsync("scan")).Out, StringComparison.Ordinal);
        await SucceedAsync($"restore {PathOf("file")} --force");
        await CopyAsync(0, Redis.Url, "--compare-only");
    }

    [Fact]
    public async Task A_restore_that_cannot_build_a_collection_writes_nothing_unless_it_may_skip_them()
    {
        await Redis.DoAsync("MSET a 1 b 1 c 1 d 1", "RPUSH {a} x", "RPUSH {b} x", "RPUSH {c} x", "RPUSH {d} x");
        await CopyAsync(0, Redis.Url);
        await SucceedAsync($"backup {PathOf("file")}");
        Env = Cluster.Env;
        await SucceedAsync("mode quorum");
        var restore = await FlotillaAsync($"restore {PathOf("file")} --force");
        Assert.Equal(1, restore.Exit);
        Says("4 of 8 records can't be restored. Nothing was written", restore);
        Says("is in mode quorum", restore);
        var rest = await FlotillaAsync($"restore {PathOf("file")} --force --skip-refused");
        Assert.Equal(8, rest.Exit);
        Says("restored 4 of 8", rest);
    }

    [Fact]
    public void A_partial_key_has_the_slot_and_the_prefix_of_its_key() => Assert.All(["a", "{a", "{}a", "a}{", "{redis:1}a"], static text =>
    {
        var key = Encoding.ASCII.GetBytes(text);
        var partial = BuildPlan.PartialKeyOf(key, 4096);
        Assert.Equal((KeySlot.Of(key), true), (KeySlot.Of(partial), partial.AsSpan().StartsWith(key)));
    });

    [Fact]
    public async Task Commands_show_type_size_and_elements_and_a_scan_does_not_load_as_strings()
    {
        await Redis.DoAsync("RPUSH list a b", "ZADD zset 1.5 a", "HSET hash a 1", "XADD stream 1 a 1 b 2", "SET text 1");
        await Redis.LuaAsync(@"r('SADD', 'set', '\255')");
        await CopyAsync(0, Redis.Url);
        Assert.StartsWith("""{"redisType":"list","length":2,"bytes":""", (await SucceedAsync("get list")).Out, StringComparison.Ordinal);
        Assert.Contains("\"type\":\"zset\"", (await SucceedAsync("get zset --output json")).Out, StringComparison.Ordinal);
        Assert.Equal("a\n", (await SucceedAsync("elements list --limit 1")).Out);
        Assert.Equal("a\t1.5\n", (await SucceedAsync("elements zset")).Out);
        Assert.Equal("a\t1\n", (await SucceedAsync("elements hash")).Out);
        Assert.Equal("1-0\ta\t1\tb\t2\n", (await SucceedAsync("elements stream")).Out);
        Assert.Equal("{\"valueBase64\":\"/w==\"}\n", (await SucceedAsync("elements set --output json")).Out);
        Says("has no elements", await FlotillaAsync("elements text"));
        Assert.Equal(3, (await FlotillaAsync("elements none")).Exit);
        foreach (var scan in new[] { "scan --prefix list", "scan --prefix list --output json" })
        {
            Says("not its elements", await Terminal.RunAsync(["load", "-"], Env, (await SucceedAsync(scan)).Out));
        }

        var begun = Cluster[0].NextWatchAsync();
        var watch = SucceedAsync("watch list --count 1 --output json");
        await begun;
        await SucceedAsync("expire list 1h");
        Assert.Contains("\"type\":\"list\"", (await watch).Out, StringComparison.Ordinal);
    }

    private async Task<CliResult> SucceedAsync(string line)
    {
        var result = await FlotillaAsync(line);
        Assert.True(result.Exit == 0, result.Err);
        return result;
    }
}
