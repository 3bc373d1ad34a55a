using System.Collections.Concurrent;
using Flotilla.Apps;
using Flotilla.Local;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;

namespace Flotilla.Orleans.Tests;

/// <summary>Three silos and three nodes, each a process.</summary>
public sealed class SiloTests(ITestOutputHelper output)
{
    private const int Grains = 24;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);

    private readonly ConcurrentQueue<(int Grain, long Count, Guid Activation, int Process)> _acknowledged = new();
    private readonly int[] _failed = new int[Grains];

    [Fact]
    public async Task A_killed_leader_and_a_killed_silo_lose_no_state_and_no_two_activations_write()
    {
        await using var cluster = await FlotillaCluster.StartAsync();
        using App first = Silo(cluster, 0), second = Silo(cluster, 1), third = Silo(cluster, 2);
        App[] silos = [first, second, third];
        await Eventually.IsTrueAsync(() => silos.All(static silo => silo.Lines.Contains("started")), "the silos run", seconds: 180);
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.UseOrleansClient(client => client.UseFlotillaClustering(cluster.ConnectionString)
            .Configure<ClientMessagingOptions>(static calls => calls.ResponseTimeout = TimeSpan.FromSeconds(10)));
        using var host = builder.Build();
        await host.StartAsync();
        var grains = host.Services.GetRequiredService<IGrainFactory>();
        var reminded = Enumerable.Range(Grains, 6).Select(number => grains.GetGrain<ICounter>(number)).ToList();
        await Task.WhenAll(reminded.Select(static grain => grain.AddByReminder()));

        using var stop = new CancellationTokenSource();
        var counting = Task.WhenAll(Enumerable.Range(0, 2 * Grains).Select(i => CountAsync(grains, i % Grains, stop.Token)));
        await AllCountAsync();
        await cluster.KillAsync(await cluster.LeaderOfAsync("orleans/default/clusters/default/table"));
        await AllCountAsync();
        var busiest = _acknowledged.CountBy(static write => write.Process).MaxBy(static writes => writes.Value).Key;
        await silos.Single(silo => silo.Id == busiest).KillAsync();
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
            await Eventually.IsTrueAsync(async () => await grain.Read() > before, "the reminder goes on");
        }

        output.WriteLine($"{_acknowledged.Count} writes of {activations} activations of {Grains} grains; {_failed.Sum()} calls failed");
    }

    // Each node has a loopback address of its own, and so free ports for a silo.
    private static App Silo(FlotillaCluster cluster, int number) =>
        new("silo", cluster.ConnectionString, cluster.Nodes[number].Address.Host, $"{cluster.Nodes[number].Address.Port + 2}");

    private Task AllCountAsync()
    {
        var before = _acknowledged.Count;
        return Eventually.IsTrueAsync(
            () => _acknowledged.Skip(before).CountBy(static write => write.Grain).Count(static writes => writes.Value >= 20) == Grains,
            "each grain counts",
            seconds: 180);
    }

    private async Task CountAsync(IGrainFactory grains, int grain, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                var (count, activation, process) = await grains.GetGrain<ICounter>(grain).Add();
                _acknowledged.Enqueue((grain, count, activation, process));
            }
            catch (Exception)
            {
                Interlocked.Increment(ref _failed[grain]);
            }

            await Task.Delay(Pause, CancellationToken.None);
        }
    }
}
