namespace Flotilla.Registers;

/// <summary>
/// What a replica writes to the node's write-ahead log in the leaderless modes, quorum and async. After a restart,
/// <see cref="RegisterRecovery"/> replays these records in order. A closed union.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state.</para>
/// </summary>
public closed record RegisterRecord
{
    /// <summary>
    /// The replica has opened, sealed or ended an epoch. <see cref="EpochMilestones"/> explains why this must be durable.
    /// </summary>
    /// <param name="Kind">The kind of milestone.</param>
    /// <param name="Epoch">Its epoch.</param>
    /// <param name="Index">The index of the log entry that it stands for.</param>
    /// <param name="Origin">
    /// For <see cref="MilestoneKind.Opened"/>: the Open that began the overlay, which a Reopen continues. Otherwise none.
    /// </param>
    public sealed record Milestone(MilestoneKind Kind, RegisterEpoch Epoch, ulong Index, RegisterEpoch Origin = default) : RegisterRecord;

    /// <summary>An item that was stored in the overlay.</summary>
    /// <param name="Epoch">The epoch at that time.</param>
    /// <param name="Item">The item.</param>
    public sealed record Held(RegisterEpoch Epoch, Item Item) : RegisterRecord;
}

/// <summary>The milestones of an epoch.</summary>
public enum MilestoneKind
{
    /// <summary>This replica may serve the epoch.</summary>
    Opened = 0,

    /// <summary>This replica stores no more writes in the epoch.</summary>
    Sealed = 1,

    /// <summary>The epoch's overlay is no longer needed.</summary>
    Ended = 2,
}
