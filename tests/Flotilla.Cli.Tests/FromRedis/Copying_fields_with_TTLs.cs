using Flotilla.Cli.Tests.Fakes;
using Flotilla.Cli.Tests.FromRedis.Following;

namespace Flotilla.Cli.Tests.FromRedis;

/// <summary>Hashes whose fields have TTLs go from Redis 8.8 into Flotilla, and from there through a backup.</summary>
public sealed class Copying_fields_with_TTLs : CopyTest
{
    [Fact, Slow]
    public async Task The_TTLs_survive_a_copy_a_backup_and_a_restore()
    {
        await using var redis = await RealRedis.StartNewAsync();
        await redis.LuaAsync("""
            for i = 1, 1200 do r('HSET', 'large', i, string.rep('x', 1000)) r('HSET', 'plain', i, string.rep('x', 1000)) end
            for i = 1, 1200, 2 do r('HEXPIRE', 'large', 1000 * i, 'FIELDS', 1, i) end
            """);
        await redis.DoAsync("HSET user name ann", "HSETEX user EX 5000 FIELDS 1 code 7", "EXPIRE user 9000");
        Assert.Equal(3, ReportOf(await CopyAsync(0, redis.Url)).Copied);

        await using var restored = await RealCluster.StartAsync(1, shards: 1, resp: true);
        Assert.Equal(0, (await FlotillaAsync($"backup {PathOf("backup")}")).Exit);
        Env = restored.Env;
        Says("restored 3 of 3 records", await FlotillaAsync($"restore {PathOf("backup")}"));
        await CopyAsync(0, redis.Url, "--compare-only", "--ttl-tolerance", "5m");
        using var client = await RedisConnection.OpenAsync(restored.Nodes[0].Resp!.Value);
        Assert.Equal(":1200", await client.CallAsync("HLEN", "large"));
        Assert.Matches(@"^\*\[:-1 :[45]\d{3}\]$", await client.CallAsync("HTTL", "user", "FIELDS", "2", "name", "code"));
    }

    [Theory]
    [InlineData("HPERSIST user FIELDS 1 code", "other expiry of a field")]
    [InlineData("HEXPIRE user 9000 FIELDS 1 code", "other expiry of a field")]
    [InlineData("HEXPIRE user 9000 FIELDS 1 name", "other expiry of a field")]
    [InlineData("HSETEX user KEEPTTL FIELDS 1 code 8", "other value")]
    [InlineData("HSETEX user EX 9000 FIELDS 1 new 1", "other value")]
    [InlineData("HSETEX new EX 9000 FIELDS 1 new 1", "missing in Flotilla")]
    [InlineData("HSETEX user EX 200 FIELDS 1 brief 1", null)]
    public async Task The_comparison_finds_a_field_that_differs_unless_it_expires_soon(string change, string? reason)
    {
        await using var redis = await RealRedis.StartNewAsync();
        await redis.DoAsync("HSET user name ann", "HSETEX user EX 5000 FIELDS 1 code 7");
        await CopyAsync(0, redis.Url);
        await redis.DoAsync(change);
        var report = ReportOf(await CopyAsync(reason is null ? 0 : 7, redis.Url, "--compare-only", "--ttl-tolerance", "5m"));
        Assert.Equal(reason, report.Differences.Select(static difference => difference.Reason).FirstOrDefault());
    }

    [Fact]
    public async Task A_follower_copies_a_TTL_that_a_field_gets_later()
    {
        await using var redis = await RealRedis.StartNewAsync();
        await redis.DoAsync("HSET user name ann code 7");
        await using var follow = new FollowRun(Env, redis.Url, "--quiet-period", "1ms");
        await follow.SaysAsync("caught up");
        await redis.DoAsync("HEXPIRE user 5000 FIELDS 1 code");
        Assert.Empty((await follow.FinishAsync(0)).NotCopied);
        Assert.Contains("\"expiringFields\":1", (await FlotillaAsync("get user")).Out, StringComparison.Ordinal);
    }
}
