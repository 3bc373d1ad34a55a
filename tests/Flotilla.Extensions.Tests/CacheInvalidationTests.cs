using Flotilla.Client;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Tests;

/// <summary>An invalidation of the hybrid cache takes effect, or the application learns that it has not.</summary>
public sealed class CacheInvalidationTests(SharedCluster shared) : IDisposable
{
    private readonly string _own = SharedCluster.NewPrefix();
    private readonly OwnDatabase _database = new(shared.Database);
    private readonly LogLines _log = new();

    public static TheoryData<string> Invalidations => ["remove", "set", "tag", "*"];

    public void Dispose() => _log.Dispose();

    [Theory, MemberData(nameof(Invalidations))]
    public async Task A_shutdown_sends_what_is_queued(string invalidation)
    {
        using var host = await StartAsync();
        _database.Refusal = static _ => "no_quorum";
        await InvalidateAsync(Cache(host), invalidation);
        var stopping = host.StopAsync();
        Assert.False(stopping.IsCompleted);
        _database.Refusal = static _ => null;
        await stopping;
        Assert.NotEqual("old", await ReadElsewhereAsync());
        Assert.DoesNotContain(_log.All, static line => line.Id == 28);
    }

    [Fact]
    public async Task An_application_that_is_only_disposed_of_sends_what_is_queued()
    {
        var host = await StartAsync();
        var refusals = 0;
        _database.Refusal = _ => Interlocked.Increment(ref refusals) <= 2 ? "no_quorum" : null;
        await Cache(host).RemoveAsync("a");
        host.Dispose();
        Assert.Equal("made", await ReadElsewhereAsync());
    }

    [Fact]
    public async Task A_shutdown_that_runs_out_of_time_logs_one_error()
    {
        using (var host = await StartAsync())
        {
            _database.Refusal = static _ => "no_quorum";
            await Cache(host).RemoveAsync(["a", "b"]);
            await host.StopAsync(new CancellationToken(canceled: true));
        }

        Assert.Contains("2 removals or writes", Assert.Single(_log.All, static line => line.Id == 28).Text, StringComparison.Ordinal);
    }

    [Theory, InlineData("remove"), InlineData("tag"), InlineData("*")]
    public async Task A_removal_that_is_refused_for_good_throws_and_is_logged(string invalidation)
    {
        using var host = await StartAsync();
        _database.Outcome = CallOutcome.Failed;
        _database.Refusal = static _ => "forbidden";
        var failure = await Record.ExceptionAsync(() => InvalidateAsync(Cache(host), invalidation));
        Assert.Equal("forbidden", Assert.IsType<FlotillaException>(failure?.GetBaseException()).Code);
        Assert.Contains(_log.All, static line => line.Id == 29);
    }

    [Fact]
    public async Task A_tag_that_does_not_fit_into_a_full_quota_throws_and_is_logged()
    {
        using var host = await StartAsync();
        _database.Exhausted = ExhaustedResource.Quota;
        _database.Refusal = static call => call.StartsWith("put ", StringComparison.Ordinal) ? "overloaded" : null;
        var failure = await Record.ExceptionAsync(() => InvalidateAsync(Cache(host), "tag"));
        _database.Refusal = static _ => null;
        Assert.Equal(ExhaustedResource.Quota, Assert.IsType<FlotillaException>(failure?.GetBaseException()).Exhausted);
        Assert.Contains(_log.All, static line => line.Id == 29);
    }

    [Fact]
    public async Task A_cached_value_keeps_the_properties_without_a_public_setter()
    {
        using var host = await StartAsync();
        var made = new Shapes.GetOnlyList { Lines = { "second" } };
        var cached = await Cache(host).GetOrCreateAsync("list", _ => ValueTask.FromResult(made));
        Assert.Equal(["first", "second"], cached.Lines);
    }

    [Theory, InlineData("remove", "made"), InlineData("set", "new"), InlineData("tag", "made"), InlineData("*", "made")]
    public async Task A_value_that_was_computed_before_an_invalidation_is_not_kept(string invalidation, string value)
    {
        await using var app = shared.App(flotilla => flotilla.WithHybridCache(prefix: _own));
        var cache = app.GetRequiredService<HybridCache>();
        await cache.GetOrCreateAsync("a", (HybridCacheEntryContext _, CancellationToken _) => ComputeAsync(), tags: ["tag"]);
        Assert.Equal(value, await ReadElsewhereAsync());
        Assert.Equal(value, await cache.GetOrCreateAsync("a", static _ => ValueTask.FromResult("made")));

        async ValueTask<string> ComputeAsync()
        {
            await InvalidateAsync(cache, invalidation);
            return "old";
        }
    }

    [Fact]
    public async Task A_removal_is_not_overtaken_by_a_value_that_is_being_stored()
    {
        using var host = await StartAsync();
        Task? removing = null;
        _database.Refusal = call =>
        {
            removing ??= call == $"put {_own}v2/b" ? Cache(host).RemoveAsync("b").AsTask() : null;
            Assert.False(call == $"delete {_own}v2/b" && removing is null, "the removal has not waited");
            return null;
        };
        await Cache(host).GetOrCreateAsync("b", static _ => ValueTask.FromResult("old"));
        await removing!;
        await host.StopAsync();
        Assert.Null(await shared.Database.GetAsync(_own + "v2/b"));
    }

    [Fact]
    public async Task A_value_that_was_computed_before_the_removal_of_another_process_is_not_kept()
    {
        await using var app = shared.App(flotilla => flotilla.WithHybridCache(prefix: _own));
        var cache = app.GetRequiredService<HybridCache>();
        var fusion = app.GetRequiredService<IFusionCache>();
        var local = new FusionCacheEntryOptions(TimeSpan.FromHours(1)).SetSkipDistributedCache(true, skipBackplaneNotifications: true);
        await cache.GetOrCreateAsync("a", async cancel =>
        {
            // This copy only shows when the announcement has arrived.
            await fusion.SetAsync("a", "copy", local, token: cancel);
            await shared.Database.PutAsync(_own + "removed/a", "another process", cancel: cancel);
            await Eventually.IsTrueAsync(() => !fusion.TryGet<string>("a", local, cancel).HasValue, "the removal has arrived");
            return "old";
        });
        Assert.Equal("made", await ReadElsewhereAsync());
    }

    [Theory, InlineData("tag"), InlineData("*")]
    public async Task The_removal_of_a_tag_outlives_an_entry_of_a_year(string invalidation)
    {
        await using var app = shared.App(flotilla => flotilla.WithHybridCache(prefix: _own));
        await InvalidateAsync(app.GetRequiredService<HybridCache>(), invalidation);
        var tag = await shared.Database.ScanAsync(_own + "v2/").SingleAsync();
        Assert.True(tag.ExpiresAt > DateTimeOffset.UtcNow.AddYears(1));
    }

    private static HybridCache Cache(IHost host) => host.Services.GetRequiredService<HybridCache>();

    private static Task InvalidateAsync(HybridCache cache, string invalidation) => invalidation switch
    {
        "remove" => cache.RemoveAsync("a").AsTask(),
        "set" => cache.SetAsync("a", "new").AsTask(),
        _ => cache.RemoveByTagAsync(invalidation).AsTask(),
    };

    /// <summary>Starts an application whose cache has the entry "a", with the value "old" and the tag "tag".</summary>
    private async Task<IHost> StartAsync()
    {
        await using (var writer = shared.App(flotilla => flotilla.WithHybridCache(prefix: _own)))
        {
            await writer.GetRequiredService<HybridCache>().SetAsync("a", "old", tags: ["tag"]);
        }

        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Logging.AddProvider(_log);
        builder.Services.AddSingleton<IFlotillaDatabase>(_database).AddFlotilla().WithHybridCache(prefix: _own);
        var host = builder.Build();
        await host.StartAsync();
        _ = Cache(host);
        return host;
    }

    private async Task<string> ReadElsewhereAsync()
    {
        await using var reader = shared.App(flotilla => flotilla.WithHybridCache(prefix: _own));
        return await reader.GetRequiredService<HybridCache>().GetOrCreateAsync("a", static _ => ValueTask.FromResult("made"));
    }
}
