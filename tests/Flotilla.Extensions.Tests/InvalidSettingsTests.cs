using System.ComponentModel.DataAnnotations;
using Flotilla.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace Flotilla.Extensions.Tests;

/// <summary>Live settings that the application's options do not accept.</summary>
public sealed class InvalidSettingsTests(SharedCluster shared) : IDisposable
{
    private readonly string _own = SharedCluster.NewPrefix();
    private readonly LogLines _log = new();

    public static TheoryData<string, string?> Mistakes => new()
    {
        { "Shop/MaxItems", "2O" },
        { "Shop/MaxItems", "500" },
        { "Shop/Day", "Mondai" },
        { "Shop/Title", null },
        { "Outlet/MaxItems", "2O" },
        { "Till/MaxItems", "2O" },
    };

    public void Dispose() => _log.Dispose();

    [Theory, MemberData(nameof(Mistakes))]
    [InlineData("Logging/LogLevel/Default", "Warnnig")]
    [InlineData("shop:title", "twin")]
    public async Task A_mistake_is_never_seen_and_is_reported_until_it_is_corrected(string name, string? value)
    {
        await PutGoodSettingsAsync();
        using var host = Build();
        await host.StartAsync();
        var (shop, changed, seen) = (host.Services.GetRequiredService<IOptionsMonitor<Shop>>(), new Notifier(), new List<int>());
        using var listening = shop.OnChange((now, optionsName) =>
        {
            seen.AddRange(optionsName is "" ? [now.MaxItems] : []);
            changed.Notify();
        });

        await SetAsync(name, value);
        await _log.Added.UntilAsync(() => _log.All.Any(static line => line.Id == 11), "the refusal is logged");
        Assert.DoesNotContain(_log.All, line => $"{line.Text} {line.Failure}".Contains($"'{value}'", StringComparison.Ordinal));
        var health = await HealthAsync(host);
        Assert.Equal(HealthStatus.Degraded, health.Status);
        Assert.Contains(_own + name, health.Description, StringComparison.Ordinal);
        Assert.Equal((10, "Books"), (shop.CurrentValue.MaxItems, host.Services.GetRequiredService<IConfiguration>()["Shop:Title"]));

        await shared.Database.CommitAsync(
            new AtomicBatch().Delete(_own + name).Put(_own + "Shop/Title", "Books").Put(_own + "Shop/MaxItems", "20"));
        await changed.UntilAsync(() => seen.Contains(20), "the correction has arrived");
        Assert.DoesNotContain(seen, static items => items is not (10 or 20));
        Assert.Equal(HealthStatus.Healthy, (await HealthAsync(host)).Status);
    }

    [Theory, MemberData(nameof(Mistakes))]
    public async Task A_new_process_does_not_start_and_names_the_setting(string name, string? value)
    {
        await PutGoodSettingsAsync();
        await SetAsync(name, value);
        using var host = Build();
        var failure = await Assert.ThrowsAsync<InvalidDataException>(() => host.StartAsync());
        var named = value is null ? $"{name.Replace('/', ':')} (missing)" : _own + name;
        Assert.StartsWith($"The setting {named} makes", failure.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Options_that_are_invalid_for_another_reason_stop_neither_the_start_nor_a_change()
    {
        await PutGoodSettingsAsync();
        using var host = Build(static services =>
        {
            services.AddOptions<Shop>("unused").Configure(static _ => { }).Validate(static _ => false);
            services.AddOptions<Till>("of a request").Configure<IConfiguration>(static (till, from) => from.Bind("Shop", till))
                .Configure(static _ => throw new InvalidOperationException("There is no request."));
        });
        await host.StartAsync();
        var (shop, changed) = (host.Services.GetRequiredService<IOptionsMonitor<Shop>>(), new Notifier());
        using var listening = shop.OnChange(_ => changed.Notify());
        await SetAsync("Shop/MaxItems", "20");
        await changed.UntilAsync(() => shop.CurrentValue.MaxItems == 20, "the change has arrived");
    }

    [Theory, InlineData("10", true), InlineData("13", false)]
    public async Task An_asynchronous_validator_decides_whether_a_process_starts(string items, bool starts)
    {
        await PutGoodSettingsAsync();
        await SetAsync("Till/MaxItems", items);
        using var host = Build(static services =>
            services.AddOptions<Till>().Validate(static (till, _) => Task.FromResult(till.MaxItems != 13), "unlucky").ValidateOnStart());
        Assert.Equal(starts, await Record.ExceptionAsync(() => host.StartAsync()) is null);
    }

    [Fact]
    public async Task Without_the_services_a_mistake_is_taken_back()
    {
        await PutGoodSettingsAsync();
        using var settings = new ConfigurationManager();
        settings.AddFlotilla($"{shared.Cluster.ConnectionString},timeout=5m", _own);
        await using var app = new ServiceCollection().Configure<Shop>(settings.GetSection("Shop")).BuildServiceProvider();
        var (shop, changed, changes) = (app.GetRequiredService<IOptionsMonitor<Shop>>(), new Notifier(), 0);
        using var listening = shop.OnChange(_ =>
        {
            changes++;
            changed.Notify();
        });
        await SetAsync("Shop/MaxItems", "2O");
        await changed.UntilAsync(() => changes > 0, "the last settings are back");
        Assert.Equal(10, shop.CurrentValue.MaxItems);
    }

    private static Task<HealthCheckResult> HealthAsync(IHost host) =>
        ActivatorUtilities.CreateInstance<FlotillaHealthCheck>(host.Services).CheckHealthAsync(new HealthCheckContext());

    private Task PutGoodSettingsAsync() =>
        shared.Database.CommitAsync(new AtomicBatch().Put(_own + "Shop/Title", "Books").Put(_own + "Shop/MaxItems", "10")).AsTask();

    private Task SetAsync(string name, string? value) => shared.Database
        .CommitAsync(value is null ? new AtomicBatch().Delete(_own + name) : new AtomicBatch().Put(_own + name, value)).AsTask();

    private IHost Build(Action<IServiceCollection>? more = null)
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        var (services, settings) = (builder.Services, builder.Configuration);
        services.AddSingleton(_ => SharedCluster.Connect(shared.Cluster.ConnectionString));
        builder.AddFlotilla($"{shared.Cluster.ConnectionString},timeout=5m").WithConfiguration(_own);
        builder.Logging.AddProvider(_log).AddConfiguration(settings.GetSection("Logging"));
        services.AddOptions<Shop>().BindConfiguration("Shop").ValidateDataAnnotations();
        services.Configure<Shop>("outlet", settings.GetSection("Outlet"));

        // IOptionsSnapshot binds these options for each request, although they do not follow changes.
        services.AddOptions<Till>().Configure<IConfiguration>(static (till, from) => from.Bind("Till", till));
        more?.Invoke(services);
        return builder.Build();
    }

    private sealed class Shop
    {
        [Required]
        public string? Title { get; set; }

        [Range(1, 100)]
        public int MaxItems { get; set; }

        public DayOfWeek Day { get; set; }
    }

    private sealed class Till
    {
        public int MaxItems { get; set; }
    }
}
