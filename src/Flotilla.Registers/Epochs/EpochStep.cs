using Flotilla.Topology.Descriptors;

namespace Flotilla.Registers.Epochs;

/// <summary>
/// A log entry that begins, changes or ends a register epoch. A closed union. The state at the time of applying decides whether it has an
/// effect (<see cref="EpochLog"/>). Repeated and late steps, and those of a replaced leader, have none.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. To end the epoch, the leader
/// <i>seals</i> it, which stops writes, and then <i>merges</i> the overlays into the state through the Raft log.</para>
/// </summary>
public closed record EpochStep
{
    /// <summary>Begins an epoch, which is named after the entry's index.</summary>
    /// <param name="Kind">How its writes are acknowledged.</param>
    /// <param name="Voters">Its 1 to 64 voters: those of the configuration in force, in the byte order of their names.</param>
    public sealed record Open(RegisterKind Kind, IReadOnlyList<string> Voters) : EpochStep;

    /// <summary>Stops writes in the epoch, so that it can be merged. Only the first Seal has an effect, until a Reopen.</summary>
    /// <param name="Epoch">An epoch that is not sealed.</param>
    /// <param name="Next">
    /// The shard's mode after the end of the epoch. Null if the mode stays; another epoch then begins as soon as possible.
    /// </param>
    public sealed record Seal(RegisterEpoch Epoch, ShardMode? Next = null) : EpochStep;

    /// <summary>Copies items from the overlays to the state.</summary>
    /// <param name="Epoch">A sealed epoch.</param>
    /// <param name="Items">The newest items of some keys, including tombstones.</param>
    /// <param name="IsLast">This entry ends the epoch.</param>
    public sealed record Merge(RegisterEpoch Epoch, IReadOnlyList<Item> Items, bool IsLast) : EpochStep
    {
        /// <summary>Only in the last entry: the voters whose overlays were not read. Writes that only they held are lost. Ordered and
        /// unique.</summary>
        public IReadOnlyList<string> Lost { get; init; } = [];
    }

    /// <summary>
    /// Opens a sealed epoch again, now named after this entry's index, because a voter that must be read does not answer. The
    /// next mode in the seal is dropped.
    /// </summary>
    public sealed record Reopen(RegisterEpoch Epoch) : EpochStep;
}

/// <summary>The effect of an applied <see cref="EpochStep"/>.</summary>
public enum EpochChange
{
    /// <summary>None: the step was repeated, late or not allowed.</summary>
    None = 0,

    /// <summary>An epoch began or was reopened. The caller passes <see cref="RegisterInput.Open"/> to its replicas.</summary>
    Opened = 1,

    /// <summary>The epoch was sealed. The caller passes on <see cref="RegisterInput.Seal"/>.</summary>
    Sealed = 2,

    /// <summary>Items were merged, unless the state had newer ones.</summary>
    Merged = 3,

    /// <summary>
    /// The epoch ended. Before it applies another entry, the caller passes on <see cref="RegisterInput.End"/> and calls
    /// <see cref="EpochLog.Forget"/>.
    /// </summary>
    Ended = 4,
}
