using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole nodes whose caches evict, while their quotas change among faults, moves, restores and recoveries.</summary>
public sealed class QuotaRunTests
{
    [Fact]
    [Trait("Hazard", "100")]
    [Trait("Hazard", "101")]
    public void Only_records_of_caches_are_evicted_and_all_replicas_count_what_a_scan_finds()
    {
        var totals = SimulationTests.RunFrom(WholeRun.FirstQuotaSeed, Soak.IsOn ? 100UL : 8);
        string[] events = ["cache that has evicted", "protected record found", "script beside evictions", "quota removed", "recover"];
        Assert.All(events, what => Assert.True(totals.GetValueOrDefault(what) >= 1, $"{what} never happened"));
    }
}
