using System.Text;
using System.Text.Json;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Redis;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>Hashes of Redis clients in the .NET client and the command line, against real nodes.</summary>
public sealed class Hashes
{
    private const string Ada = """{"name":"Ada","age":"36"}""";

    private const string Lines = """
        {"key":"bytes","value":"{\"/w==\":\"AA==\"}","type":"hash-base64"}
        {"key":"hash","value":"{\"name\":\"Ada\",\"age\":\"36\"}","type":"hash"}
        {"key":"string","value":"{\"name\":\"Ada\",\"age\":\"36\"}"}
        """;

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task No_command_makes_a_string_of_another_type_in_silence()
    {
        await using var cluster = await LoadedAsync(Lines);
        foreach (var line in new[] { "scan", "get hash", "get hash --raw", "get hash string", "batch" })
        {
            var printed = await Terminal.RunAsync(Terminal.Words(line), cluster.Env, """{"op":"get","key":"hash"}""");
            Assert.Contains("is a hash of a Redis client", printed.Err, StringComparison.Ordinal);
        }

        foreach (var line in new[] { "scan --keys", "scan --output json", "get string" })
        {
            Assert.Empty((await Terminal.RunAsync(Terminal.Words(line), cluster.Env)).Err);
        }

        var put = await Terminal.RunAsync(["put", "k", "--file", "-"], cluster.Env, "{\"redisType\":\"set\",\"length\":1,\"bytes\":9}\n");
        Assert.Equal(1, put.Exit);
        var load = await Terminal.RunAsync(["load", "-"], cluster.Env, """{"key":"k","value":"{\"age\":37}","type":"hash"}""");
        Assert.Contains("stored as strings", load.Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task The_client_returns_the_type_with_each_value(bool autoBatch)
    {
        await using var cluster = await LoadedAsync(Lines);
        using var client = new FlotillaClient(cluster.Options with { AutoBatch = autoBatch });
        ReadOnlyMemory<byte>[] keys = ["hash"u8.ToArray(), "string"u8.ToArray(), "bytes"u8.ToArray()];
        string?[] types = ["hash", null, "hash-base64"];
        var got = await Task.WhenAll(keys.Select(key => client.GetAsync(key, cancel: Token).AsTask()));
        Assert.Equal(types, got.Select(static result => result.Type));
        Assert.Equal(Ada, Encoding.UTF8.GetString(got[0].Value.Span));
        Assert.Equal("hash", (await client.GetAsync(keys[0], cancel: Token)).Type);
        Assert.Null((await client.GetAsync(keys[1], cancel: Token)).Type);
        var batch = await client.BatchAsync([.. keys.Select(BatchCommand.Get)], cancel: Token);
        Assert.Equal(types, batch.Select(static result => result.Type));
        Assert.Equal(types, (await client.GetManyAsync(keys, cancel: Token)).Document!.Items.Select(static item => item.Type));
    }

    [Fact]
    public async Task Commands_print_the_fields_and_their_JSON_output_has_the_type()
    {
        await using var cluster = await LoadedAsync(Lines);
        Assert.Equal(Ada + "\n", await RunAsync(cluster, "get hash"));
        Assert.Equal($"hash\t{Ada}\n", await RunAsync(cluster, "scan --prefix hash"));
        Assert.Equal([(Ada, "hash")], Values(await RunAsync(cluster, "get hash --output json")));
        Assert.Equal([(Ada, "hash")], Values(await RunAsync(cluster, "batch --output json", """{"op":"get","key":"hash"}""")));
        var begun = cluster[0].NextWatchAsync();
        var watch = RunAsync(cluster, "watch hash --count 1 --output json");
        await begun;
        await RunAsync(cluster, "load -", Lines);
        Assert.Equal([(Ada, "hash")], Values(await watch));
    }

    [Fact, Slow]
    public async Task A_hash_stays_a_hash_through_scan_and_load_and_through_backup_and_restore()
    {
        await using var cluster = await LoadedAsync(Lines);
        using var client = new FlotillaClient(cluster.Options);
        var longest = HashValue.Encode([new HashField("f"u8.ToArray(), new byte[(1 << 20) - 32])]);
        Assert.Equal(CallOutcome.Ok, (await client.PutAsync("wide"u8.ToArray(), longest, null, Token)).Outcome);
        var scanned = await RunAsync(cluster, "scan --output json");
        Assert.Equal(Values(Lines), Values(scanned)[..3]);
        await using var copy = await LoadedAsync(scanned);
        Assert.Equal(Values(scanned), Values(await RunAsync(copy, "scan --output json")));

        var folder = Terminal.TempDir();
        await using var restored = await ProxiedCluster.StartAsync(1, shards: 1);
        await RunAsync(cluster, $"backup {folder}/b");
        await RunAsync(restored, $"restore {folder}/b");
        Directory.Delete(folder, recursive: true);
        Assert.Equal(Values(scanned), Values(await RunAsync(restored, "scan --output json")));
    }

    private static (string?, string?)[] Values(string lines) =>
    [
        .. lines.Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(static line => JsonElement.Parse(line)).Select(
            static line => (line.GetProperty("value").GetString(), line.TryGetProperty("type", out var type) ? type.GetString() : null)),
    ];

    private static async Task<ProxiedCluster> LoadedAsync(string lines)
    {
        var cluster = await ProxiedCluster.StartAsync(1, shards: 1);
        await RunAsync(cluster, "load -", lines);
        return cluster;
    }

    private static async Task<string> RunAsync(ProxiedCluster cluster, string line, string? input = null)
    {
        var result = await Terminal.RunAsync(Terminal.Words(line), cluster.Env, input);
        Assert.True(result.Exit == 0, result.Err);
        return result.Out;
    }
}
