namespace Flotilla.Registers;

/// <summary>
/// An action that a <see cref="RegisterReplica"/> requests from its host, because the replica does no I/O itself. A closed union. The host
/// carries out the effects of one batch of inputs in order, but a <see cref="Send"/> may have to wait for the disk.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. To end the epoch, the leader
/// <i>seals</i> it, which stops writes, and then <i>merges</i> the overlays into the state through the Raft log.</para>
/// </summary>
public closed record RegisterEffect
{
    /// <summary>
    /// Writes records to the disk atomically, after all earlier persists of this replica. The host then reports
    /// <see cref="RegisterInput.Persisted"/>.
    /// </summary>
    public sealed record Persist(PersistNumber Number, IReadOnlyList<RegisterRecord> Records) : RegisterEffect;

    /// <summary>Sends a message to another voter once persist <paramref name="After"/> is durable (0: at once).</summary>
    public sealed record Send(Voter To, RegisterMessage Message, PersistNumber After) : RegisterEffect;

    /// <summary>The final answer to a call. It does not have to wait for the disk.</summary>
    public sealed record Answered(CallId Call, RegisterAnswer Answer) : RegisterEffect;

    /// <summary>
    /// The next batch of merged items, which the leader must append to the log (see <see cref="RegisterInput.Merge"/>): the newest item of
    /// each key, in key order, including tombstones. The replica returns the next batch after <see cref="RegisterInput.MergeOn"/>.
    /// </summary>
    /// <param name="Epoch">The epoch that ends.</param>
    /// <param name="Items">The items to propose. The last batch may be empty.</param>
    /// <param name="IsLast">The epoch ends with this batch.</param>
    public sealed record Merged(RegisterEpoch Epoch, IReadOnlyList<Item> Items, bool IsLast) : RegisterEffect;
}

/// <summary>The result of a client's read, write or scan in a leaderless mode.</summary>
public closed record RegisterAnswer
{
    /// <summary>The write succeeded, as its mode defines it.</summary>
    public sealed record Written(Data.Version Version) : RegisterAnswer;

    /// <summary>A version for a later write, above all writes that were complete before. Nothing was stored.</summary>
    public sealed record Named(RegisterName Name) : RegisterAnswer;

    /// <summary>The value that was read.</summary>
    public sealed record Found(Item Item) : RegisterAnswer;

    /// <summary>The key has no value.</summary>
    public sealed record Absent : RegisterAnswer;

    /// <summary>A page of a scan.</summary>
    /// <param name="Items">The items with a value, in the order of keys.</param>
    /// <param name="More">There may be more items after the last one.</param>
    public sealed record Page(IReadOnlyList<Item> Items, bool More) : RegisterAnswer;

    /// <summary>No epoch is open here, or it is ending. The call certainly had no effect, and can be retried in the next mode.</summary>
    public sealed record NotOpen : RegisterAnswer;

    /// <summary>The key's slot is not served here. The call certainly had no effect.</summary>
    public sealed record NotOwner : RegisterAnswer;

    /// <summary>No majority answered in time. Nothing was written.</summary>
    public sealed record NoQuorum : RegisterAnswer;

    /// <summary>Too few voters have free space for a write, because the disks of the listed voters are full. Nothing was written.</summary>
    public sealed record NoSpace(IReadOnlyList<Voter> Full) : RegisterAnswer;

    /// <summary>There are too many calls, or the overlay is full. The call certainly had no effect.</summary>
    public sealed record Overloaded : RegisterAnswer
    {
        /// <summary>The cause is the number of calls.</summary>
        public bool IsBusy { get; init; }
    }

    /// <summary>
    /// The write may have taken effect, or may still do so. With <paramref name="Name"/> it can be retried as the same write.
    /// </summary>
    public sealed record Indeterminate(RegisterName Name) : RegisterAnswer;
}

/// <summary>Identifies a write in retries: its version, and when its value expires (0: never).</summary>
public readonly record struct RegisterName(Data.Version Version, long ExpiresAtMs);
