using Flotilla.Data;
using Flotilla.Topology;

namespace Flotilla.Registers;

/// <summary>
/// An event that the host passes to a <see cref="RegisterReplica"/>: an applied log entry, a message, a client's request, a completed disk
/// write, or a timer. A closed union.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. To end the epoch, the leader
/// <i>seals</i> it, which stops writes, and then <i>merges</i> the overlays into the state through the Raft log.</para>
/// </summary>
public closed record RegisterInput
{
    /// <summary>
    /// The log has applied an Open, or a Reopen, which continues a sealed epoch under a new name with the same overlays, voters
    /// and mode epoch. The host also sends this after a start and after the installation of a snapshot, if the state has an open
    /// or sealed epoch. All earlier epochs have then ended.
    /// </summary>
    public sealed record Open(EpochTerms Terms) : RegisterInput;

    /// <summary>The log has applied the Seal of an epoch, which accepts no more writes.</summary>
    public sealed record Seal(RegisterEpoch Epoch, ulong Index) : RegisterInput;

    /// <summary>The log has applied the last merge entry of an epoch.</summary>
    /// <param name="Epoch">The epoch that has ended.</param>
    /// <param name="Index">The index of that entry, or of the snapshot with which this replica skipped it.</param>
    /// <param name="Merged">
    /// The state directly after that entry, including tombstones; null if this replica skipped the entry with a snapshot.
    /// </param>
    public sealed record End(RegisterEpoch Epoch, ulong Index, IMergedState? Merged) : RegisterInput;

    /// <summary>A message from another voter of the epoch that the message names. The host has checked the sender's incarnation.</summary>
    public sealed record Received(Voter From, RegisterMessage Message) : RegisterInput;

    /// <summary>All persists up to this one are durable.</summary>
    public sealed record Persisted(PersistNumber Number) : RegisterInput;

    /// <summary>A client's read.</summary>
    /// <param name="Call">Identifies the call in the answer.</param>
    /// <param name="Key">The key; must never change.</param>
    /// <param name="DeadlineUs">The deadline on the monotonic clock.</param>
    public sealed record Get(CallId Call, ReadOnlyMemory<byte> Key, long DeadlineUs) : RegisterInput;

    /// <summary>
    /// A client's scan: one page of the existing keys, in order. Each key is read as with <see cref="Get"/>, but at its own
    /// moment.
    /// </summary>
    /// <param name="Call">Identifies the call in the answer.</param>
    /// <param name="From">The first key (inclusive); empty for the beginning. Must never change.</param>
    /// <param name="Prefix">Only keys with this prefix; empty for all. Must never change.</param>
    /// <param name="Limit">The maximum number of items, from 1 to <see cref="RegisterOptions.MaxPageItems"/>.</param>
    /// <param name="MaxBytes">The approximate maximum of bytes of keys and values. A page has at least one item.</param>
    /// <param name="DeadlineUs">The deadline on the monotonic clock.</param>
    public sealed record Scan(
        CallId Call,
        ReadOnlyMemory<byte> From,
        ReadOnlyMemory<byte> Prefix,
        int Limit,
        int MaxBytes,
        long DeadlineUs) : RegisterInput;

    /// <summary>A client's write.</summary>
    /// <param name="Call">Identifies the call in the answer.</param>
    /// <param name="Key">The key; must never change.</param>
    /// <param name="Deletes">Deletes the value. The answer cannot say whether there was one, because that needs consensus.</param>
    /// <param name="Value">The value, which must never change; empty for a delete.</param>
    /// <param name="TtlMs">The value's time to live in milliseconds; 0 for no expiry.</param>
    /// <param name="DeadlineUs">The deadline on the monotonic clock.</param>
    /// <param name="Retry">Null for a first attempt. For a retry, the attempt of the same write that ended as indeterminate.</param>
    /// <param name="Name">
    /// The version for a first attempt, if <paramref name="NamesOnly"/> issued one before at any replica in this epoch; otherwise
    /// null.
    /// </param>
    /// <param name="NamesOnly">
    /// Only issues a version (<see cref="RegisterAnswer.Named"/>). Nothing is stored, and every other answer means that nothing
    /// happened.
    /// </param>
    public sealed record Write(
        CallId Call,
        ReadOnlyMemory<byte> Key,
        bool Deletes,
        ReadOnlyMemory<byte> Value,
        long TtlMs,
        long DeadlineUs,
        RegisterName? Retry = null,
        RegisterName? Name = null,
        bool NamesOnly = false) : RegisterInput
    {
        /// <summary>The version that the write already has, in a first attempt or a retry.</summary>
        public RegisterName? Given => Retry ?? Name;
    }

    /// <summary>This replica leads its group and is ending a sealed epoch, so it must read the overlays of the voters.</summary>
    /// <param name="Epoch">The epoch.</param>
    /// <param name="Needed">
    /// How many voters must be read for each key: a majority or, at the end of async, all voters that the mode switch does not skip.
    /// </param>
    /// <param name="Among">The voters that count; null for all. The others are read too, but the merge does not wait for them.</param>
    /// <remarks>
    /// The host may repeat this input with other values until the merge has returned keys (<see cref="RegisterReplica.HasHandedOut"/>).
    /// From then on the values are fixed, until <see cref="MergeOff"/> cancels the merge.
    /// </remarks>
    public sealed record Merge(RegisterEpoch Epoch, int Needed, IReadOnlyList<Voter>? Among = null) : RegisterInput;

    /// <summary>The previous batch of merged items is in the log, so the replica may return the next batch.</summary>
    public sealed record MergeOn(RegisterEpoch Epoch) : RegisterInput;

    /// <summary>Cancels the merge: this replica no longer leads, or the epoch is open again.</summary>
    public sealed record MergeOff : RegisterInput;

    /// <summary>Records of <see cref="EpochTerms.State"/> have come from the disk.</summary>
    public sealed record Fetched : RegisterInput;

    /// <summary>Time has passed.</summary>
    public sealed record Tick : RegisterInput;
}

/// <summary>The description of an epoch: the content of its Open in the log, and the state at that point.</summary>
/// <param name="Epoch">The epoch that begins.</param>
/// <param name="Origin">The same epoch or, after a Reopen, the epoch whose Open it continues.</param>
/// <param name="Kind">How its writes are acknowledged.</param>
/// <param name="ModeEpoch">A counter of mode switches that is part of every version written in this epoch. It makes these versions higher
/// than all in the state.</param>
/// <param name="Self">This replica as a voter; null if it is none, and serves nothing.</param>
/// <param name="Voters">The number of voters, 1 to 64.</param>
/// <param name="Slots">The slots that are served, with their slot epochs. They do not change during the epoch.</param>
/// <param name="State">
/// The state below the overlay. Until the seal it is equal at every replica, and only a recovery changes it: that renames versions, but
/// keeps their order. Before it passes on a <see cref="RegisterInput.Get"/>, the host loads the key's record into memory.
/// </param>
/// <param name="StateTimeMs">The log time of that state. Values that had expired by then do not exist.</param>
public sealed record EpochTerms(
    RegisterEpoch Epoch,
    RegisterEpoch Origin,
    RegisterKind Kind,
    uint ModeEpoch,
    Voter? Self,
    int Voters,
    SlotEpochs Slots,
    IRecordView State,
    long StateTimeMs)
{
    /// <summary>Distinguishes the versions of this epoch from those of a lost or copied cluster; 0 if there is none.</summary>
    public ushort Mark { get; init; }
}

/// <summary>The state after the last merge entry of an epoch. It decides writes that the seal interrupted.</summary>
public interface IMergedState
{
    /// <summary>The version of a key's record, or of the tombstone that this merge left; none if there is neither.</summary>
    Data.Version VersionOf(ReadOnlySpan<byte> key);
}
