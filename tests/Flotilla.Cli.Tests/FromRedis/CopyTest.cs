using System.Text;
using System.Text.Json;
using Flotilla.Cli.FromRedis;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;

namespace Flotilla.Cli.Tests.FromRedis;

/// <summary>Gives each test an empty Redis and an empty Flotilla.</summary>
public abstract class CopyTest : IAsyncLifetime
{
    private readonly string _folder = Terminal.TempDir();

    private protected CopyTest() => Needs.Redis();

    private protected RealRedis Redis { get; private set; } = null!;

    private protected ProxiedCluster Cluster { get; private set; } = null!;

    // Redis expires keys by the real date.
    private protected ManualClock Clock { get; } = new(Pauses.Slept);

    private protected Env Env { get; set; } = [];

    private protected string ProgressFile => PathOf("progress");

    public async ValueTask InitializeAsync()
    {
        Redis = await RealRedis.StartAsync();
        Cluster = await ProxiedCluster.StartAsync(
            1, shards: 2, Clock, change: static options => options with { Resp = null, RespCluster = null });
        Env = Cluster.Env;
    }

    public async ValueTask DisposeAsync()
    {
        await Redis.DisposeAsync();
        await Cluster.DisposeAsync();
        Directory.Delete(_folder, recursive: true);
        GC.SuppressFinalize(this);
    }

    private protected static CopyReport ReportOf(CliResult result) =>
        JsonSerializer.Deserialize<CopyReport>(result.Out, JsonSerializerOptions.Web)!;

    /// <summary>Findings as "reason: count examples".</summary>
    private protected static string[] Lines(IEnumerable<Finding> findings) =>
        [.. findings.Select(static one => $"{one.Reason}: {one.Keys} {string.Join(' ', one.Examples.Order(StringComparer.Ordinal))}")];

    private protected static void Says(string text, CliResult result) => Assert.Contains(text, result.Err, StringComparison.Ordinal);

    private protected string PathOf(string name) => Path.Combine(_folder, name);

    private protected Task<CliResult> CopyAsync(int exit, string url, params string[] flags) =>
        CopyUntilAsync(exit, url, flags, TestContext.Current.CancellationToken);

    private protected async Task<CliResult> CopyUntilAsync(int exit, string url, string[] flags, CancellationToken stop)
    {
        var result = await Terminal.RunUntilAsync(
            ["copy-redis", url, "--progress-file", ProgressFile, "--output", "json", .. flags], Env, null, stop);
        Assert.True(result.Exit == exit, $"exit code {result.Exit}: {result.Err}{result.Out}");
        return result;
    }

    /// <summary>Checks the remaining lifetime of records by the clock of the nodes, to within a minute.</summary>
    private protected async Task AssertLiveForAsync(TimeSpan lifetime, params string[] keys)
    {
        using var client = new FlotillaClient(Cluster.Options);
        var cancel = TestContext.Current.CancellationToken;
        var now = await Cluster.Nodes.RunAsync(
            static nodes => Task.FromResult(nodes.World.Began + nodes.World.Now + nodes[0].Host.ClockOffset));
        foreach (var key in keys)
        {
            var record = await client.GetAsync(Encoding.UTF8.GetBytes(key), cancel: cancel);
            Assert.Equal(now + lifetime, record.ExpiresAt.GetValueOrDefault(), TimeSpan.FromMinutes(1));
        }
    }

    private protected Task<CliResult> FlotillaAsync(string line) => Terminal.RunAsync(Terminal.Words(line), Env);
}
