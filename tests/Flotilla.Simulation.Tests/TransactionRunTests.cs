using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.Tests;

/// <summary>Seeds on whole nodes, with transactions over several shards and faults at their steps.</summary>
public sealed class TransactionRunTests
{
    [Fact]
    [Trait("Hazard", "79")]
    [Trait("Hazard", "80")]
    [Trait("Hazard", "81")]
    [Trait("Hazard", "82")]
    [Trait("Hazard", "83")]
    public void Transactions_under_faults_are_strictly_serializable_and_leave_no_lock()
    {
        string[] events =
        [
            "add shard", "remove shard", "gateway struck when Prepared", "gateway struck when Decided", "batch committed after a retry",
            "audit with a missing account", "RENAME", "renewal", "append step Unknown",
        ];
        var wanted = Coverage.Of(events).And(100, "transfer Ok", "MULTI Ok", "batch committed");
        SeedBlock.Of(WholeRun.FirstTransactionSeed, quick: 1, full: 3, soak: 6).Pass(wanted);
    }

    [Fact, Slow]
    public void Two_transactions_do_not_beat_each_other_in_turn() => Assert.Null(WholeRun.Run(6_000_063).Failure);

    [Fact, Slow]
    public void A_part_from_before_a_long_outage_ends_at_once() => Assert.Null(WholeRun.Run(6_000_015).Failure);

    [Fact, Slow]
    public void A_node_that_a_late_request_has_added_again_can_be_removed() => Assert.Null(WholeRun.Run(6_009_123).Failure);

    [Theory, Slow, InlineData(6_000_031), InlineData(6_000_059), InlineData(6_000_083), InlineData(17_501_026)]
    public void A_read_of_busy_keys_needs_few_rounds(ulong seed) => Assert.Null(WholeRun.Run(seed).Failure);
}
