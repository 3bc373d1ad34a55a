using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole nodes with several event loops.</summary>
public sealed class LoopRunTests
{
    [Fact]
    public void Nodes_with_several_loops_pass_the_checks_of_the_other_runs()
    {
        string[] events = ["database step Ok", "watch event"];
        SeedBlock.Of(WholeRun.FirstLoopSeed, quick: 1, full: 11, soak: 500).Pass(Coverage.Of(events));
    }

    [Fact, Slow]
    public void A_listing_in_the_mode_quorum_is_complete_although_its_shard_gains_slots_meanwhile() =>
        Assert.Null(WholeRun.Run(18_003_414).Failure);
}
