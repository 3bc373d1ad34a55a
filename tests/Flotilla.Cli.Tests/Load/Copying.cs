using System.Text.Json;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Load;

/// <summary>Copies a cluster into another one by <c>scan --output json | load -</c>.</summary>
public sealed class Copying
{
    [Fact]
    public async Task Records_end_in_the_copy_when_they_were_to_end()
    {
        await using var from = await ProxiedCluster.StartAsync(1, shards: 2);
        await using var to = await ProxiedCluster.StartAsync(1, shards: 1, from.Nodes.Clock);
        Assert.Equal(0, (await Terminal.RunAsync(["put", "session", "secret", "--ttl", "1h"], from.Env)).Exit);
        Assert.Equal(0, (await Terminal.RunAsync(["put", "plain", "stays"], from.Env)).Exit);
        var all = (await Terminal.RunAsync(["scan", "--output", "json"], from.Env)).Out;
        var load = await Terminal.RunAsync(["load", "-"], to.Env, all + "{\"key\":\"old\",\"value\":\"over\",\"expiresAtMs\":1}\n");
        Assert.Equal(0, load.Exit);
        Assert.Contains("loaded 2 records", load.Err, StringComparison.Ordinal);
        Assert.Contains(", 1 left out that have expired", load.Err, StringComparison.Ordinal);
        var copy = (await Terminal.RunAsync(["scan", "--output", "json"], to.Env)).Out;
        Assert.Null(ExpiryOf(copy, "plain"));
        Assert.InRange((ExpiryOf(copy, "session") - ExpiryOf(all, "session"))!.Value, -1000, 10_000);
    }

    [Theory]
    [InlineData("{\"key\":\"a\",\"value\":\"1\",\"ttlSeconds\":60}", null)]
    [InlineData("{\"key\":\"a\",\"value\":\"1\",\"ttlSeconds\":0}", "\"ttlSeconds\" must be")]
    [InlineData("{\"key\":\"a\",\"value\":\"1\",\"expiresAtMs\":\"tomorrow\"}", "\"expiresAtMs\" must be")]
    public async Task A_line_may_say_how_long_its_record_lives(string line, string? problem)
    {
        await using var server = await NodeProxy.StartAsync();
        var load = await Terminal.RunAsync(["load", "-"], server.Env, line);
        Assert.Equal(problem is null ? 0 : 1, load.Exit);
        Assert.Contains(problem ?? "loaded 1", load.Err, StringComparison.Ordinal);
        Assert.Equal(problem is null, server.Requests.Any(static seen => seen.Body.AsSpan().IndexOf("\"ttlSeconds\":"u8) >= 0));
    }

    private static long? ExpiryOf(string lines, string key)
    {
        var records = lines.Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(static line => JsonElement.Parse(line));
        var found = records.Single(record => record.GetProperty("key").GetString() == key);
        return found.TryGetProperty("expiresAtMs", out var at) ? at.GetInt64() : null;
    }
}
