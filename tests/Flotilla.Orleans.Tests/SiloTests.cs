using System.Collections.Concurrent;
using System.Net;
using Flotilla.Client;
using Flotilla.Extensions;
using Flotilla.Local;
using Flotilla.Testing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace Flotilla.Orleans.Tests;

/// <summary>Three silos in this process, and three nodes. The test says which silo is dead, however slow the others are.</summary>
public sealed class SiloTests(ITestOutputHelper output)
{
    private const int Grains = 12;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(Soak.IsOn ? 20 : 100);
    private static readonly TimeSpan Never = TimeSpan.FromMinutes(5);

    private readonly ConcurrentQueue<(int Grain, long Count, Guid Activation, SiloAddress Silo)> _acknowledged = new();
    private readonly int[] _failed = new int[Grains];
    private readonly Notifier _counted = new();

    [Fact, Slow]
    public async Task A_killed_leader_and_a_killed_silo_lose_no_state_and_no_two_activations_write()
    {
        await using var cluster = await FlotillaCluster.StartAsync(flags: ["--shards", "1"]);
        var connection = $"{cluster.ConnectionString},timeout=5m";
        using IHost first = Silo(connection, cluster.Nodes[0]), second = Silo(connection, cluster.Nodes[1]);
        using IHost third = Silo(connection, cluster.Nodes[2]);
        await Task.WhenAll(first.StartAsync(), second.StartAsync(), third.StartAsync());
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.UseOrleansClient(client => client.UseFlotillaClustering(connection)
            .Configure<ClientMessagingOptions>(static calls => calls.ResponseTimeout = Never));
        builder.AddFlotilla().WithPrefix("shop/");
        using var host = builder.Build();
        await host.StartAsync();
        Assert.Equal(0, await host.Services.GetRequiredService<IGrainFactory>().GetGrain<ICounter>(0).Read());
        await host.StopAsync();

        var grains = first.Services.GetRequiredService<IGrainFactory>();
        var reminded = Enumerable.Range(Grains, 6).Select(number => grains.GetGrain<ICounter>(number)).ToList();
        await Task.WhenAll(reminded.Select(static grain => grain.AddByReminder()));

        using var stop = new CancellationTokenSource();
        var counting = Task.WhenAll(Enumerable.Range(0, 2 * Grains).Select(i => CountAsync(grains, i % Grains, stop.Token)));
        await AllCountAsync();
        Assert.Empty(await first.Services.GetRequiredService<IFlotillaDatabase>().ScanAsync("orleans/").ToListAsync());
        await cluster.KillAsync(await cluster.LeaderOfAsync("shop/orleans/default/clusters/default/table"));
        await AllCountAsync();
        var own = AddressOf(first);
        var busiest = _acknowledged.Where(write => !write.Silo.Equals(own)).CountBy(static write => write.Silo).MaxBy(static w => w.Value);
        await KillAsync(AddressOf(second).Equals(busiest.Key) ? second : third, first.Services.GetRequiredService<IMembershipTable>());
        await AllCountAsync();
        await stop.CancelAsync();
        await counting;

        foreach (var writes in _acknowledged.OrderBy(static write => write.Count).GroupBy(static write => write.Grain))
        {
            // Two activations that both write would give one count twice, or take turns.
            Assert.Distinct(writes.Select(static write => write.Count));
            var turns = 1 + writes.Zip(writes.Skip(1)).Count(static pair => pair.First.Activation != pair.Second.Activation);
            Assert.Equal(writes.DistinctBy(static write => write.Activation).Count(), turns);
            Assert.InRange(await grains.GetGrain<ICounter>(writes.Key).Read(), writes.Last().Count, writes.Count() + _failed[writes.Key]);
        }

        var activations = _acknowledged.DistinctBy(static write => write.Activation).Count();
        Assert.True(activations > Grains, "no grain has moved");
        foreach (var (grain, before) in reminded.Zip(await Task.WhenAll(reminded.Select(static grain => grain.Read()))))
        {
            await CounterGrain.Reminded.UntilAsync(
                () => CounterGrain.RemindedCounts.GetValueOrDefault(grain.GetPrimaryKeyLong()) > before, "the reminder goes on");
            Assert.True(await grain.Read() > before);
        }

        output.WriteLine($"{_acknowledged.Count} writes of {activations} activations of {Grains} grains; {_failed.Sum()} calls failed");
    }

    private static IHost Silo(string connection, FlotillaNode beside)
    {
        // Each node has a loopback address of its own, and so free ports for a silo.
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.UseOrleans(silo => silo.UseFlotilla(connection)
            .ConfigureEndpoints(IPAddress.Parse(beside.Address.Host), beside.Address.Port + 3, beside.Address.Port + 4)
            .Configure<ReminderOptions>(static reminders => reminders.MinimumReminderPeriod = CounterGrain.Period)
            .Configure<SiloMessagingOptions>(static calls => calls.ResponseTimeout = Never)
            .Configure<ClusterMembershipOptions>(static members =>
                (members.NumMissedProbesLimit, members.TableRefreshTimeout) = (int.MaxValue, TimeSpan.FromMilliseconds(200))));
        builder.AddFlotilla().WithPrefix("shop/");
        return builder.Build();
    }

    private static SiloAddress AddressOf(IHost silo) => silo.Services.GetRequiredService<ILocalSiloDetails>().SiloAddress;

    /// <summary>Ends a silo that can't write a last word, and marks it as dead, as the others would after their probes.</summary>
    private static async Task KillAsync(IHost silo, IMembershipTable table)
    {
        var address = AddressOf(silo);

        // Or it would try for minutes to write that it stops.
        silo.Services.GetRequiredService<IOptions<ClusterMembershipOptions>>().Value.MaxJoinAttemptTime = TimeSpan.FromMilliseconds(1);
        silo.Services.GetRequiredService<FlotillaDatabase>().Dispose();
        await silo.StopAsync(new CancellationToken(canceled: true)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        for (var isMarked = false; !isMarked;)
        {
            var read = await table.ReadRowAsync(address);
            var (entry, etag) = read.Members.Single();
            entry.Status = SiloStatus.Dead;
            isMarked = await table.UpdateRowAsync(entry, etag, read.Version.Next());
        }
    }

    private Task AllCountAsync()
    {
        var before = _acknowledged.Count;
        return _counted.UntilAsync(
            () => _acknowledged.Skip(before).CountBy(static write => write.Grain).Count(static writes => writes.Value >= 10) == Grains,
            "each grain counts",
            TimeSpan.FromMinutes(3));
    }

    private async Task CountAsync(IGrainFactory grains, int grain, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                var (count, activation, silo) = await grains.GetGrain<ICounter>(grain).Add();
                _acknowledged.Enqueue((grain, count, activation, silo));
                _counted.Notify();
            }
            catch (Exception)
            {
                Interlocked.Increment(ref _failed[grain]);
            }

            await Task.Delay(Pause, CancellationToken.None);
        }
    }
}
