using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole nodes with zones, which heal and balance their cluster among all other faults.</summary>
public sealed class FleetRunTests
{
    [Fact]
    [Trait("Hazard", "94")]
    public void No_write_is_lost_while_replicas_are_copied_and_deleted_and_placement_comes_to_rest()
    {
        string[] events = ["swap", "deletion", "recover", "disk put back"];
        SeedBlock.Of(WholeRun.FirstFleetSeed, quick: 1, full: 8, soak: 200).Pass(Coverage.Of(events));
    }

    [Fact]
    [Trait("Hazard", "106")]
    public void No_step_of_placement_costs_a_shard_a_working_copy()
    {
        string[] events = ["interrupted removal", "crash loop", "mistyped zone"];
        SeedBlock.Of(WholeRun.FirstPlacementSeed, quick: 1, full: 3, soak: 200).Pass(Coverage.Of(events));
    }

    [Fact, Slow]
    public void A_shard_can_be_recovered_if_an_uncommitted_joint_configuration_has_lost_its_new_majority() =>
        Assert.Null(WholeRun.Run(9_000_109).Failure);
}
