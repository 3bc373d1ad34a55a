using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.Tests;

/// <summary>Whole nodes with all kinds of clients, while faults strike at streams and moves.</summary>
public sealed class TransferRunTests
{
    [Fact]
    [Trait("Hazard", "26")]
    public void Collections_expiry_transactions_and_watches_survive_faults_at_every_step_of_a_transfer()
    {
        // Only odd seeds have a small cache, and these meet each kind of client.
        string[] events = ["strike at a stream", "strike at a move", "damaged chunk of a stream", "damaged chunk of a move"];
        SeedBlock.Of(WholeRun.FirstTransferSeed, quick: 1, full: 9, soak: 200).Pass(Coverage.Of(events));
    }

    [Fact, Slow]
    public void A_watch_that_starts_while_slots_move_gets_the_events_of_each_key_in_order() =>
        Assert.Null(WholeRun.Run(8_000_020).Failure);
}
