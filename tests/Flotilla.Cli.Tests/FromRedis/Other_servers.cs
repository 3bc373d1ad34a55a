using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.FromRedis;

/// <summary><c>flotilla copy-redis</c> with servers that lack commands, or answer otherwise than Redis.</summary>
public sealed class Other_servers : CopyTest
{
    [Theory, Slow]
    [InlineData("", true)]
    [InlineData("MEMORY", true)]
    [InlineData("HGETALL", true)]
    [InlineData("MEMORY HSTRLEN", false)]
    [InlineData("MEMORY INFO HELLO CLUSTER HGETALL HKEYS HLEN STRLEN", false)]
    public async Task Only_its_real_size_excludes_a_value_whichever_commands_are_turned_off(string off, bool tellsSizes)
    {
        await using var redis = await RealRedis.StartAsync(
            [.. off.Split(' ', StringSplitOptions.RemoveEmptyEntries).SelectMany(static name => new[] { "--rename-command", name, "" })]);

        // The table of a hash does not shrink at once, so "shrunk" takes far more memory than its bytes.
        await redis.LuaAsync("""
            r('SET', 'text', 'hello') r('HSET', 'ann', 'city', 'Oslo') r('HSET', 'wide', 'f', string.rep('x', 500000))
            for i = 1, 200 do r('HSET', 'paged', i, i == 1 and string.rep('x', 100) or '') end
            for i = 1, 20000 do r('HSET', 'shrunk', i, 1) end
            for i = 2, 20000 do r('HDEL', 'shrunk', i) end
            """);
        await FlotillaAsync("put gone 1");
        await using var relay = new Relay(redis);
        var copy = await CopyAsync(8, relay.Url, "--max-value", "2000", "--force", "--delete-extra");
        var report = ReportOf(copy);
        Assert.Equal(["value over --max-value: 1 wide"], Lines(report.NotCopied));
        Assert.Equal((4, 1), (report.Copied, report.Deleted));
        Assert.Contains("Oslo", (await FlotillaAsync("get ann")).Out, StringComparison.Ordinal);
        Assert.Equal(tellsSizes, relay.ReplyBytes < 500_000);
        Assert.Equal(off.Contains("INFO", StringComparison.Ordinal), copy.Err.Contains("refuses INFO", StringComparison.Ordinal));
    }

    [Fact]
    public async Task All_databases_are_copied_from_a_server_that_refuses_INFO()
    {
        await Redis.DoAsync("SET a 1", "SELECT 7", "SET b 2", "ACL SETUSER default -info");
        await CopyAsync(0, Redis.Url);
        Assert.Equal("a\t1\n{redis:7}b\t2\n", (await FlotillaAsync("scan")).Out);
    }

    [Fact]
    public async Task A_refused_command_that_the_copy_needs_is_named()
    {
        await Redis.DoAsync("SET a 1", "ACL SETUSER default -pttl");
        var copy = await CopyAsync(1, Redis.Url);
        Says("refuses PTTL: NOPERM", copy);
        Says("Remove the cause", copy);
    }

    [Fact]
    public async Task Garnet_tells_its_databases_only_if_asked_and_the_expiry_of_fields_only_for_each_hash()
    {
        await Redis.DoAsync("HSET session token 1", "HSET user name ann", "SELECT 2", "SET other 1");
        await using var garnet = new Relay(Redis)
        {
            Rewrite = static commands => commands
                .Replace("*1\r\n$4\r\nINFO\r\n", "*2\r\n$4\r\nINFO\r\n$6\r\nserver\r\n", StringComparison.Ordinal)
                .Replace("*5\r\n$5\r\nHPTTL\r\n$7", "*7\r\n$4\r\nEVAL\r\n$12\r\nreturn {9e9}\r\n$1\r\n1\r\n$7", StringComparison.Ordinal)
                .Replace("*5\r\n$5\r\nHPTTL\r\n$4", "*7\r\n$4\r\nEVAL\r\n$11\r\nreturn {-1}\r\n$1\r\n1\r\n$4", StringComparison.Ordinal),
        };
        await CopyAsync(0, garnet.Url, "--force", "--delete-extra");
        Assert.Contains("\"expiringFields\":1", (await FlotillaAsync("get session")).Out, StringComparison.Ordinal);
        Assert.Contains("ann", (await FlotillaAsync("get user")).Out, StringComparison.Ordinal);
        Assert.Equal("1\n", (await FlotillaAsync("get {redis:2}other")).Out);
    }

    [Theory]
    [InlineData("load"), InlineData("restore"), InlineData("copy-redis")]
    public async Task A_snapshot_of_Redis_is_named_with_the_commands_that_bring_it_in(string command)
    {
        byte[] empty = [.. "REDIS0011"u8, 0xFE, 0, 0xFF, .. new byte[8]];
        await File.WriteAllBytesAsync(PathOf("dump.rdb"), empty, TestContext.Current.CancellationToken);
        var result = await Terminal.RunAsync([command, PathOf("dump.rdb")], Env);
        Assert.NotEqual(0, result.Exit);
        Says("redis-server --port 6390", result);
        Says("flotilla copy-redis redis://127.0.0.1:6390", result);
    }

    [Fact]
    public async Task Strings_that_programs_cannot_use_in_Flotilla_are_copied_and_reported()
    {
        await Redis.DoAsync("PFADD sparse ann", "PFADD dense ann", "PFDEBUG TODENSE dense");
        await Redis.DoAsync("SET name HYLLESTAD-KOMMUNE", "SETBIT seen 7 1");
        await Redis.LuaAsync(@"r('SET', 'garnet', '\0\0\0\0LLYH\0\0\0\0\0\0\0\128\132\0')");
        var copy = await CopyAsync(8, Redis.Url);
        Assert.Equal(["HyperLogLog in the format of Garnet: 1 garnet"], Lines(ReportOf(copy).NotCopied));
        Assert.Equal(5, ReportOf(copy).Copied);
    }
}
