using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>The settings of a cluster that a backup stores with the users.</summary>
public sealed class Restoring_settings
{
    [Fact, Slow]
    public async Task The_setting_for_keyspace_notifications_comes_back_even_without_access_control()
    {
        await using var cluster = await RealCluster.StartAsync(nodes: 1, shards: 1, resp: true);
        Task<CliResult> RunAsync(string line) => Terminal.RunAsync(Terminal.Words(line), cluster.Env);
        using var redis = await RedisConnection.OpenAsync(cluster.Nodes[0].Resp!.Value);
        var backup = Path.Combine(Terminal.TempDir(), "backup");
        Assert.Equal("+OK", await redis.CallAsync("CONFIG", "SET", "notify-keyspace-events", "$xE"));
        Assert.Equal(0, (await RunAsync($"backup {backup}")).Exit);
        Assert.Equal("+OK", await redis.CallAsync("CONFIG", "SET", "notify-keyspace-events", ""));

        Assert.Contains("notify-keyspace-events $xE was not restored", (await RunAsync($"restore {backup}")).Err, StringComparison.Ordinal);
        Assert.Equal(0, (await RunAsync($"restore {backup} --only-users --yes")).Exit);
        Assert.Equal("*[$notify-keyspace-events $$xE]", await redis.CallAsync("CONFIG", "GET", "notify-keyspace-events"));
    }
}
