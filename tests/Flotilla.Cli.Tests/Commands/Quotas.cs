using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Commands;

public sealed class Quotas
{
    [Fact, Slow]
    public async Task Existing_records_become_a_cache_only_after_a_yes_and_a_backup_brings_the_quotas_back_when_asked()
    {
        await using var cluster = await RealCluster.StartAsync(nodes: 1, shards: 1);
        Task<CliResult> RunAsync(string line, string? input = null) => Terminal.RunAsync(Terminal.Words(line), cluster.Env, input);
        foreach (var key in new[] { "cache/a", "cache/b", "cache/kept/c" })
        {
            Assert.Equal(0, (await RunAsync($"put {key} {new string('x', 1017)}")).Exit);
        }

        var declined = await RunAsync("quota set cache/ 1KiB --evict", "no");
        Assert.Equal(1, declined.Exit);
        Assert.Matches("has 3 records of 3.0 KiB.* About 2.1 KiB will be evicted immediately", declined.Err);
        Assert.Equal("", (await RunAsync("quota list")).Out);

        Assert.Equal(0, (await RunAsync("quota set cache/kept/ 1GiB")).Exit);
        Assert.Equal(0, (await RunAsync("quota set cache/ 1MiB --evict", "yes")).Exit);
        Assert.Equal(0, (await RunAsync("quota set --database 3 2GiB --evict")).Exit); // It has no records, so nobody is asked.
        Assert.Contains("database 3\tevicts\t2.0 GiB\t", (await RunAsync("status")).Out, StringComparison.Ordinal);
        Assert.Equal(1, (await RunAsync("quota remove cache/kept/")).Exit); // Its record would become a part of the cache.
        Assert.Contains("is a cache. Without --evict", (await RunAsync("quota set cache/ 2MiB")).Err, StringComparison.Ordinal);

        var backup = Path.Combine(Terminal.TempDir(), "backup");
        Assert.Equal(0, (await RunAsync($"backup {backup}")).Exit);
        Assert.Equal(0, (await RunAsync("quota remove --database 3")).Exit);
        Assert.DoesNotContain("database 3", (await RunAsync("quota list")).Out, StringComparison.Ordinal);
        var restored = await RunAsync($"restore {backup} --only-users", "yes");
        Assert.Contains("A quota will be restored: database 3 EVICTS records at 2.0 GiB.", restored.Err, StringComparison.Ordinal);
        Assert.Contains("database 3\tevicts", (await RunAsync("quota list")).Out, StringComparison.Ordinal);

        Assert.Equal(0, (await RunAsync("quota set other/ 1KiB")).Exit);
        var again = await RunAsync($"restore {backup} --force");
        Assert.Contains("larger than the free space in the quota for \"other/\"", again.Err, StringComparison.Ordinal);
        var beside = await RunAsync($"restore {backup} --prefix cache/ --as-prefix old/");
        Assert.Equal((0, false), (beside.Exit, beside.Err.Contains("quota", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task A_quota_that_covers_no_key_is_set_with_a_hint()
    {
        await using var server = await NodeProxy.StartAsync();
        server.Set("cache:a", [1]);
        Task<CliResult> SetAsync(string prefix) => Terminal.RunAsync(["quota", "set", prefix, "1GiB"], server.Env);

        var pattern = await SetAsync("cache:*");
        Assert.Equal(0, pattern.Exit);
        Assert.Contains("the quota for \"cache:*\" covers no key yet", pattern.Err, StringComparison.Ordinal);
        Assert.Contains("* matches only itself. If you mean \"cache:\"", pattern.Err, StringComparison.Ordinal);
        Assert.EndsWith("the quota for \"chache:\" covers no key yet\n", (await SetAsync("chache:")).Err, StringComparison.Ordinal);
        Assert.DoesNotContain("hint", (await SetAsync("cache:")).Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("quota set orders/", "PREFIX SIZE")]
    [InlineData("quota set 1GiB", "PREFIX SIZE")]
    [InlineData("quota set a b 1GiB", "PREFIX SIZE")]
    [InlineData("quota set a 0", "is not a size")]
    [InlineData("quota set {redis:1 1GiB --evict", "would cover others too")]
    [InlineData("quota remove a --evict", "applies only to")]
    [InlineData("quota list a", "takes no prefix")]
    public async Task A_mistake_is_refused_before_anything_is_sent(string line, string words)
    {
        var result = await Terminal.RunAsync([.. Terminal.Words(line), "--endpoint", $"{Loopback.Closed}"]);
        Assert.Equal(2, result.Exit);
        Assert.Contains(words, result.Err, StringComparison.Ordinal);
    }
}
