using Flotilla.Node.Tests.Clusters;
using static Flotilla.Node.Tests.Fleets.FleetSteps;
using static Flotilla.Simulation.WholeNodes.Fleet.PlacementChecks;

namespace Flotilla.Node.Tests.Fleets;

/// <summary>Many nodes and shards. <c>FLOTILLA_FLEET_NODES=100</c> runs a hundred, with a thousand shards.</summary>
public sealed class LargeFleetTests
{
    [SimulatedFact(Seeds = "1"), Slow]
    public async Task They_start_heal_and_come_to_rest()
    {
        var nodes = int.Parse(Environment.GetEnvironmentVariable("FLOTILLA_FLEET_NODES") ?? "6");
        var cluster = await StartAsync(string.Concat(Enumerable.Range(0, nodes).Select(static node => "abc"[node % 3])), 10 * nodes);
        await cluster.RestsAsync(60);
        await cluster[0].Gateway.WriteKeysAsync(1000, "v");
        var (swaps, lost) = (cluster.Log.Count(SwapBegins), cluster[1].Gateway.Status.Local.Count);
        await cluster[1].KillAsync(losesPower: true);
        await cluster.RestsAsync(60);
        await cluster.CopiesNothingAsync(() => Claim.PassAsync(3));
        Assert.InRange(cluster.Log.Count(SwapBegins) - swaps, 1, 2 * lost);
        Assert.True(await cluster[2].Gateway.HasKeysAsync(1000, "v"));
    }
}
