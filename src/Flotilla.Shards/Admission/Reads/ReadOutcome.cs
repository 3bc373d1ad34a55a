using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.State.Transactions;

namespace Flotilla.Shards.Admission.Reads;

/// <summary>The state of a read after one attempt.</summary>
internal enum ReadState
{
    /// <summary>The read is complete.</summary>
    Answered,

    /// <summary>The read has requested records from the disk.</summary>
    AwaitsDisk,

    /// <summary>The read budget of this flush is spent, so the read continues in the next flush.</summary>
    AwaitsTurn,

    /// <summary>The read waits for a locked key, usually until a prepared transaction (<see cref="Part"/>) ends.</summary>
    Locked,

    /// <summary>
    /// The read has met a record that has expired by this node's clock, but not yet by the <em>log time</em>, the latest timestamp in the
    /// log. Only the log time makes an expiry final, so the read must wait for it.
    /// </summary>
    Late,
}

/// <summary>The outcome of one attempt at a read.</summary>
/// <param name="State">Whether the read is complete, or what it waits for.</param>
/// <param name="UntilMs">The log time that a late read waits for.</param>
/// <param name="Obstacle">The transaction that a locked scan waits for.</param>
internal readonly record struct ReadOutcome(ReadState State, long UntilMs = 0, TransactionAttempt? Obstacle = null);
