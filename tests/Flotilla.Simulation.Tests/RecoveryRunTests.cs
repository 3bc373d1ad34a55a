using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole nodes that lose a majority, or all nodes, while shards are added and removed.</summary>
public sealed class RecoveryRunTests
{
    [Fact]
    [Trait("Hazard", "72")]
    [Trait("Hazard", "126")]
    public void Every_slot_gets_one_owner_with_its_newest_copy_and_versions_rise()
    {
        string[] events = ["add shard", "remove shard", "recover", "restore", "key that has lost writes"];
        SeedBlock.Of(WholeRun.FirstRecoverySeed, quick: 1, full: 8, soak: 200).Pass(Coverage.Of(events));
    }

    [Fact, Slow]
    public void A_learner_that_was_added_just_before_the_loss_is_named_as_excluded() => Assert.Null(WholeRun.Run(19_000_088).Failure);

    [Fact, Slow]
    public void A_session_moves_only_once_although_its_copy_has_come_back() => Assert.Null(WholeRun.Run(19_000_126).Failure);

    [Fact, Slow]
    public void Slot_epochs_do_not_follow_a_mode_epoch_that_is_ahead_of_the_clock() => Assert.Null(WholeRun.Run(19_000_183).Failure);
}
