using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Transactions;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>How far one try has got a read.</summary>
internal enum ReadState
{
    /// <summary>It has its answer.</summary>
    Answered,

    /// <summary>It has requested records from the disk.</summary>
    AwaitsDisk,

    /// <summary>The flush has read enough, so it continues in the next one.</summary>
    AwaitsTurn,

    /// <summary>It waits for the end of a transaction's <see cref="Part"/>.</summary>
    Locked,

    /// <summary>It has met a record that has expired by the clock, but not yet by the log time.</summary>
    Late,
}

/// <summary>The outcome of one try of a read.</summary>
/// <param name="State">How far it has got.</param>
/// <param name="UntilMs">The log time that a late read waits for.</param>
/// <param name="Obstacle">The transaction that a locked scan waits for.</param>
internal readonly record struct ReadOutcome(ReadState State, long UntilMs = 0, TransactionAttempt? Obstacle = null);
