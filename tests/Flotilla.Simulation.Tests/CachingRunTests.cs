using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole nodes whose clients cache values with <c>CLIENT TRACKING</c>.</summary>
public sealed class CachingRunTests
{
    [Fact]
    [Trait("Hazard", "120")]
    public void No_client_keeps_a_stale_value_once_the_cluster_is_quiet()
    {
        string[] events = ["key invalidated", "cache flushed", "cached value checked"];
        SeedBlock.Of(WholeRun.FirstCachingSeed, quick: 1, full: 10, soak: 300).Pass(Coverage.Of(events));
    }
}
