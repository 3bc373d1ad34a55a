using System.Collections.Concurrent;
using Flotilla.Client;
using Flotilla.Local;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;
using Microsoft.Extensions.Primitives;

namespace Flotilla.Extensions.Tests;

/// <summary>Live settings that are changed together. Their keys have no hash tag, so they are in several shards.</summary>
public sealed class SettingsSnapshotTests(SettingsSnapshotTests.ShardedNode node) : IClassFixture<SettingsSnapshotTests.ShardedNode>
{
    private static readonly string[] Names = ["Host", "Port", "User", "Password", "Database", "Schema", "Pool", "Mode"];

    private readonly string _own = SharedCluster.NewPrefix();

    private string Connection => $"{node.Cluster.ConnectionString},timeout=5m";

    [Theory, InlineData("values"), InlineData("names"), InlineData("several pages")]
    public async Task Each_state_at_the_start_and_after_a_reload_has_existed(string changes)
    {
        // These keys sort between the others.
        var others = Enumerable.Range(0, changes is "several pages" ? 1000 : 1);
        await node.Database.CommitAsync(others.Aggregate(new AtomicBatch(), (batch, other) => batch.Put($"{_own}Other/{other}", "")));
        await ChangeAsync(0);
        using var enough = new CancellationTokenSource();
        var writing = Task.Run(async () =>
        {
            for (var change = 1; !enough.IsCancellationRequested; change++)
            {
                await ChangeAsync(change);
            }
        });

        var states = new ConcurrentQueue<List<string?>>();
        var reloaded = new Notifier();
        try
        {
            for (var start = 0; start < 3; start++)
            {
                using var settings = (ConfigurationRoot)new ConfigurationBuilder().AddFlotilla(Connection, _own).Build();
                NoteState(settings);
                using var listening = ChangeToken.OnChange(settings.GetReloadToken, () => NoteState(settings));
                var goal = states.Count + 5;
                await reloaded.UntilAsync(() => states.Count >= goal, "the settings are reloaded although they keep changing");
            }
        }
        finally
        {
            await enough.CancelAsync();
            await writing;
        }

        Assert.All(states, static values => Assert.Equal(Names.Select(_ => values.FirstOrDefault()), values));

        void NoteState(IConfiguration settings)
        {
            using var pin = PinnedSettings.Begin();
            states.Enqueue([.. Names.SelectMany(name => settings.GetSection(name).GetChildren()).Select(static setting => setting.Value)]);
            reloaded.Notify();
        }

        // To change the names, each batch moves all settings to the other of two keys.
        Task ChangeAsync(int change)
        {
            var place = changes is "names" ? change % 2 : 0;
            var batch = new AtomicBatch();
            Array.ForEach(Names, name => batch.Delete($"{_own}{name}/{1 - place}").Put($"{_own}{name}/{place}", $"{change}"));
            return node.Database.CommitAsync(batch).AsTask();
        }
    }

    [Theory, InlineData(false), InlineData(true)]
    public async Task Options_that_a_request_binds_during_a_change_have_one_state(bool isMonitor)
    {
        await ChangeAsync("old");
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.AddFlotilla(Connection).WithConfiguration(_own);
        builder.Services.AddOptions<Sql>().Configure<IConfiguration>((sql, settings) =>
        {
            sql.Host = settings["Host"];
            using var arrived = new ManualResetEventSlim();
            using var listening = settings.GetReloadToken().RegisterChangeCallback(_ => arrived.Set(), state: null);
            Detached.Wait(() => ChangeAsync("new"));
            Assert.True(arrived.Wait(TimeSpan.FromMinutes(2)));
            sql.Password = settings["Password"];
        });
        using var host = builder.Build();
        using var request = host.Services.CreateScope();
        var bound = isMonitor
            ? request.ServiceProvider.GetRequiredService<IOptionsMonitor<Sql>>().CurrentValue
            : request.ServiceProvider.GetRequiredService<IOptionsSnapshot<Sql>>().Value;
        Assert.Equal(("old", "old", "new"), (bound.Host, bound.Password, builder.Configuration["Password"]));

        Task ChangeAsync(string value) =>
            node.Database.CommitAsync(new AtomicBatch().Put(_own + "Host", value).Put(_own + "Password", value)).AsTask();
    }

    /// <summary>One node with three shards.</summary>
    public sealed class ShardedNode : IAsyncLifetime
    {
        public FlotillaCluster Cluster { get; private set; } = null!;

        public FlotillaDatabase Database { get; private set; } = null!;

        public async ValueTask InitializeAsync()
        {
            Cluster = await FlotillaCluster.StartAsync(nodes: 1, ["--shards", "3"]);
            Database = SharedCluster.Connect(Cluster.ConnectionString);
        }

        public ValueTask DisposeAsync()
        {
            Database.Dispose();
            return Cluster.DisposeAsync();
        }
    }

    private sealed class Sql
    {
        public string? Host { get; set; }

        public string? Password { get; set; }
    }
}
