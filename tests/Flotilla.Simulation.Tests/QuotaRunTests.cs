using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole nodes whose caches evict, while their quotas change among faults, moves, restores and recoveries.</summary>
public sealed class QuotaRunTests
{
    [Fact]
    [Trait("Hazard", "100")]
    [Trait("Hazard", "101")]
    public void Only_records_of_caches_are_evicted_and_all_replicas_count_what_a_scan_finds()
    {
        string[] events = ["cache that has evicted", "protected record found", "script beside evictions", "quota removed", "recover"];
        SeedBlock.Of(WholeRun.FirstQuotaSeed, quick: 1, full: 8, soak: 200).Pass(Coverage.Of(events));
    }

    [Fact, Slow]
    public void A_router_lists_no_quota_that_a_recovery_has_lost() => Assert.Null(WholeRun.Run(10_000_172).Failure);

    [Fact, Slow]
    public void The_counts_are_exact_after_a_report_that_overlaps_a_change_of_leader() => Assert.Null(WholeRun.Run(18_001_107).Failure);
}
