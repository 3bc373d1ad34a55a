using Flotilla.Raft;
using Flotilla.Shards.State.Moves;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// The state of a slot move at the shard that sends the slots. There is one case for each <see cref="MoveStage"/>, which describes the
/// stage, and each case holds only the data that its stage needs. A move may take several <em>attempts</em>; each begins with an offer to
/// the target, and sends the records in numbered <em>chunks</em>.
/// </summary>
internal closed record SourceState
{
    private SourceState(MoveStage stage) => Stage = stage;

    /// <summary>The case, for status pages.</summary>
    public MoveStage Stage { get; }

    /// <param name="Staged">What the target has of earlier attempts: the digest of each slot. Null until it answers the offer.</param>
    public sealed record Offering(IReadOnlyList<UInt128>? Staged = null) : SourceState(MoveStage.Offering);

    /// <summary>The stages in which the attempt is transferring data, and so has a <see cref="Moves.Copy"/>.</summary>
    public closed record Sending(Copy Copy, MoveStage Stage) : SourceState(Stage);

    public sealed record Comparing(Copy Copy, IReadOnlyList<UInt128> Staged) : Sending(Copy, MoveStage.Comparing);

    public sealed record Copying(Copy Copy) : Sending(Copy, MoveStage.Copying);

    /// <param name="Copy">The copy.</param>
    /// <param name="RoundAt">When the last round began.</param>
    /// <param name="BytesBefore">The bytes that the move had sent then; null before the first round.</param>
    public sealed record CatchingUp(Copy Copy, Instant RoundAt = default, long? BytesBefore = null) : Sending(Copy, MoveStage.CatchingUp);

    public sealed record Preparing(Copy Copy) : Sending(Copy, MoveStage.Preparing);

    public sealed record Freezing(Copy Copy) : Sending(Copy, MoveStage.Freezing);

    public sealed record Finishing(Copy Copy) : Sending(Copy, MoveStage.Finishing);

    /// <param name="Copy">The copy.</param>
    /// <param name="Requested">How often the target was asked to decide.</param>
    public sealed record Deciding(Copy Copy, int Requested = 0) : Sending(Copy, MoveStage.Deciding);

    public sealed record Ending() : SourceState(MoveStage.Ending);
}

/// <summary>The data that one attempt sends, and how much of it has arrived.</summary>
internal sealed class Copy(MoveContent content, MoveRounds rounds)
{
    /// <summary>Produces the chunks.</summary>
    public MoveContent Content => content;

    /// <summary>Schedules the rounds that send what clients have changed during the copy.</summary>
    public MoveRounds Rounds => rounds;

    /// <summary>How many chunks were sent.</summary>
    public uint Sent { get; private set; }

    /// <summary>How many chunks the target has acknowledged.</summary>
    public uint Acknowledged => Sent - (uint)Unacknowledged.Count;

    /// <summary>The chunks that the target has not acknowledged.</summary>
    public Queue<(uint Number, byte[] Items)> Unacknowledged { get; } = [];

    /// <summary>When the unacknowledged chunks were last sent, or a chunk was last acknowledged.</summary>
    public Instant LastResent { get; set; }

    /// <summary>The target has acknowledged nothing since chunks had to be sent again.</summary>
    public bool IsTargetSilent { get; set; }

    /// <summary>Whether changes currently reach the target, so that writes held back for the move do not wait long.</summary>
    public bool SendsChanges => !IsTargetSilent && !content.SendsResets;

    /// <summary>Records a chunk that is sent for the first time, and returns its number.</summary>
    public uint AddChunk(byte[] items, Instant now)
    {
        if (Unacknowledged.Count == 0)
        {
            LastResent = now;
        }

        Unacknowledged.Enqueue((Sent, items));
        return Sent++;
    }
}

/// <summary>
/// Whether the source still serves the slots, and since when it waits for progress. Frozen slots occur with every
/// <see cref="SourceState"/>: a new leader, or a new attempt, offers them again.
/// </summary>
internal closed record SourceSlots
{
    /// <param name="Progress">How far the move had come when it last made progress.</param>
    /// <param name="ProgressAt">When that was.</param>
    public sealed record Served((MoveStage Stage, uint Sent, int Unacknowledged, long Visited, int Rounds) Progress, Instant ProgressAt)
        : SourceSlots;

    /// <param name="By">The attempt in which this leader first saw the slots frozen.</param>
    /// <param name="Since">When that was.</param>
    /// <param name="AcknowledgedAt">When the target last took a chunk of that attempt.</param>
    public sealed record Frozen(MoveAttempt By, Instant Since, Instant AcknowledgedAt) : SourceSlots;
}
