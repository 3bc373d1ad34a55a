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

    [Fact]
    [Trait("Hazard", "120")]
    public void Caches_and_watches_stay_correct_through_disasters_and_the_faults_of_other_runs()
    {
        string[] events = ["cached value checked", "watch event", "recover", "restore"];
        SeedBlock.Of(WholeRun.FirstCachingDisasterSeed, quick: 0, full: 12, soak: 360).Pass(Coverage.Of(events));
    }

    [Fact, Slow]
    public void A_watch_sees_both_writes_of_a_record_that_a_restore_repeats() => Assert.Null(WholeRun.Run(17_501_010).Failure);
}
