using System.Net;
using System.Text;
using System.Text.Json;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>Programs that hold versions, ETags and watch cursors of a lost cluster, after a restore.</summary>
public sealed class Holding_versions
{
    private static readonly HttpClient Http = new();

    [Theory, Slow]
    [Trait("Hazard", "72")]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Nothing_of_the_lost_cluster_fits_the_restored_one_however_far_either_went_on(bool hasSameFlags)
    {
        var file = Path.Combine(Terminal.TempDir(), "b");
        var held = new List<string>();
        string cursor;
        RealCluster lost;
        await using (lost = await RealCluster.StartAsync(nodes: 2, shards: 2))
        {
            Assert.Equal(HttpStatusCode.OK, (await PutAsync(lost, "stock", "10")).Status);
            var backup = await Terminal.RunAsync(["backup", file], lost.Env);
            Assert.True(backup.Exit == 0, backup.Err);

            // The lock recipe: take it, and renew it with the last version.
            held.Add((await PutAsync(lost, "lock", "me", ("If-None-Match", "*"))).Version);
            for (var i = 0; i < 8; i++)
            {
                held.Add((await PutAsync(lost, "lock", "me", ("If-Match", $"\"{held[^1]}\""))).Version);
                held.Add((await PutAsync(lost, "stock", $"old {i}")).Version);
            }

            cursor = await CursorAsync(lost);
        }

        await using var restored = await RealCluster.StartAsync(nodes: 2, shards: 2, flagsOf: hasSameFlags ? lost : null);
        var restore = await Terminal.RunAsync(["restore", file], restored.Env);
        Assert.True(restore.Exit == 0, restore.Err);
        Assert.DoesNotContain("may be reused", restore.Err, StringComparison.Ordinal);
        Assert.Equal(HttpStatusCode.OK, (await PutAsync(restored, "lock", "another one", ("If-None-Match", "*"))).Status);
        for (var i = 0; i < 40; i++)
        {
            foreach (var key in (string[])["stock", "lock"])
            {
                var (status, version) = await PutAsync(restored, key, $"changed {i}");
                Assert.Equal((HttpStatusCode.OK, false), (status, held.Contains(version, StringComparer.Ordinal)));
            }
        }

        foreach (var old in held)
        {
            Assert.Equal(HttpStatusCode.PreconditionFailed, (await PutAsync(restored, "lock", "me", ("If-Match", $"\"{old}\""))).Status);
            using var cached = await SendAsync(restored, HttpMethod.Get, "/kv/stock", null, ("If-None-Match", $"\"{old}\""));
            Assert.Equal(HttpStatusCode.OK, cached.StatusCode);
        }

        using var watch = await SendAsync(restored, HttpMethod.Get, $"/watch?from={cursor}", null);
        Assert.Equal(HttpStatusCode.Gone, watch.StatusCode);
        Assert.NotEmpty(await CursorAsync(restored));
    }

    [Theory, Slow]
    [InlineData("b")]
    [InlineData("")]
    public async Task A_part_of_its_own_backup_leaves_the_watches_of_a_cluster_alone_and_one_of_a_lost_cluster_does_not(string name)
    {
        var place = $"{Terminal.TempDir()}/{name}";
        RealCluster lost;
        await using (lost = await RealCluster.StartAsync(nodes: 1, shards: 2))
        {
            await PutAsync(lost, "orders/1", "pens");
            await SucceedAsync(lost, "backup", place);
            await PutAsync(lost, "orders/1", "ink");
            var cursor = await CursorAsync(lost);
            await SucceedAsync(lost, "restore", place, "--prefix", "orders/", "--as-prefix", "old/");
            Assert.Equal("ink", await SucceedAsync(lost, "get", "orders/1"));
            Assert.Equal("pens", await SucceedAsync(lost, "get", "old/1"));
            await SucceedAsync(lost, "restore", place, "--prefix", "orders/", "--force");
            Assert.Equal(HttpStatusCode.OK, await WatchAsync(lost, cursor));

            await SucceedAsync(lost, "renew-versions");
            Assert.Equal(HttpStatusCode.Gone, await WatchAsync(lost, cursor));
        }

        await using var successor = await RealCluster.StartAsync(nodes: 1, shards: 2, flagsOf: lost);
        Assert.Equal(0, (await Terminal.RunAsync(["backup", $"{Terminal.TempDir()}/{name}"], successor.Env.With(new MinuteLater()))).Exit);
        var held = await CursorAsync(successor);
        var renamed = await Terminal.RunAsync(["restore", place, "--prefix", "orders/", "--as-prefix", "old/"], successor.Env);
        Assert.Equal(0, renamed.Exit);
        Assert.Contains("first run flotilla renew-versions", renamed.Err, StringComparison.Ordinal);
        Assert.Equal(HttpStatusCode.OK, await WatchAsync(successor, held));
        await SucceedAsync(successor, "restore", place, "--prefix", "orders/");
        Assert.Equal(HttpStatusCode.Gone, await WatchAsync(successor, held));
    }

    [Fact]
    public async Task A_restore_into_a_cluster_of_an_earlier_release_warns_and_goes_on()
    {
        await using var server = await ScriptedServer.StartAsync();
        var restore = await Terminal.RunAsync(
            ["restore", Samples.Write(1000, [Samples.Put("a", "1")])], server.Env);
        Assert.True(restore.Exit == 0, restore.Err);
        Assert.Contains("may be reused", restore.Err, StringComparison.Ordinal);
        Assert.Equal("1", server.Get("a"));
    }

    [Fact]
    public async Task A_restore_writes_nothing_until_all_shards_have_new_versions()
    {
        await using var server = await ScriptedServer.StartAsync();
        server.Changes.Enqueue(new(Node: null, Done: false, [new(2, Done: false, "a transaction holds its slots")]));
        var restore = await Terminal.RunAsync(["restore", Samples.Write(1000, [Samples.Put("a", "1")]), "--timeout", "300ms"], server.Env);
        Assert.Equal((5, null), (restore.Exit, server.Get("a")));
        Assert.Contains("shard 2 has no new record versions yet: a transaction holds its slots", restore.Err, StringComparison.Ordinal);
    }

    private static async Task<string> SucceedAsync(RealCluster cluster, params string[] words)
    {
        var result = await Terminal.RunAsync(words, cluster.Env);
        Assert.True(result.Exit == 0, result.Err);
        return result.Out.Trim();
    }

    private static async Task<HttpStatusCode> WatchAsync(RealCluster cluster, string cursor)
    {
        using var watch = await SendAsync(cluster, HttpMethod.Get, $"/watch?from={cursor}", null);
        return watch.StatusCode;
    }

    private static async Task<(HttpStatusCode Status, string Version)> PutAsync(
        RealCluster cluster, string key, string value, params (string Name, string Value)[] headers)
    {
        using var response = await SendAsync(cluster, HttpMethod.Put, $"/kv/{key}", JsonSerializer.Serialize(new { value }), headers);
        var body = await response.Content.ReadAsStringAsync(TestContext.Current.CancellationToken);
        return (response.StatusCode, JsonElement.Parse(body).GetProperty("version").GetString()!);
    }

    private static async Task<HttpResponseMessage> SendAsync(
        RealCluster cluster, HttpMethod method, string path, string? body, params (string Name, string Value)[] headers)
    {
        using var request = new HttpRequestMessage(method, $"http://{cluster.Nodes[0].Http}{path}");
        request.Content = body is null ? null : new StringContent(body, Encoding.UTF8, "application/json");
        foreach (var (name, value) in headers)
        {
            request.Headers.TryAddWithoutValidation(name, value);
        }

        return await Http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, TestContext.Current.CancellationToken);
    }

    // The first event of a watch is a heartbeat with a cursor.
    private static async Task<string> CursorAsync(RealCluster cluster)
    {
        using var response = await SendAsync(cluster, HttpMethod.Get, "/watch", null);
        Assert.Equal(HttpStatusCode.OK, response.StatusCode);
        using var lines = new StreamReader(await response.Content.ReadAsStreamAsync(TestContext.Current.CancellationToken));
        while (await lines.ReadLineAsync(TestContext.Current.CancellationToken) is { } line)
        {
            if (line.StartsWith("id: ", StringComparison.Ordinal))
            {
                return line["id: ".Length..];
            }
        }

        throw new InvalidOperationException("The watch ended without a heartbeat.");
    }

    private sealed class MinuteLater : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => base.GetUtcNow().AddMinutes(1);
    }
}
