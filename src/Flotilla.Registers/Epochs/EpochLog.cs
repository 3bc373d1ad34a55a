using System.Text;
using Flotilla.Data;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Version = Flotilla.Data.Version;

namespace Flotilla.Registers.Epochs;

/// <summary>The records of a shard's state, as far as a merge changes them.</summary>
public interface IMergeTarget
{
    /// <summary>The version of a record; none if there is none.</summary>
    Version VersionOf(ReadOnlySpan<byte> key);

    /// <summary>Writes a record with the item's version and expiry.</summary>
    void Put(in Item item);

    /// <summary>Removes a record, if there is one.</summary>
    void Remove(ReadOnlyMemory<byte> key);
}

/// <summary>
/// Whether a shard is in a register epoch (a period in mode quorum or async), and how far that epoch has come. This is part of the shard's
/// replicated state.
/// </summary>
/// <param name="ModeEpoch">A counter that is part of each record's version. It rises when a register epoch begins and when it ends, so
/// writes after a mode switch have higher versions than writes before it.</param>
/// <param name="Epoch">The epoch that has begun and not ended; none if there is none.</param>
/// <param name="Origin">The identifier that the epoch got from its Open entry. Differs from <paramref name="Epoch"/> after a
/// Reopen.</param>
/// <param name="Kind">Whether the epoch runs in mode quorum or async.</param>
/// <param name="Voters">The epoch's voters, ordered by name.</param>
/// <param name="IsSealed">The epoch accepts no more writes, and will be merged.</param>
/// <param name="Next">
/// The mode after the end of the epoch (<see cref="EpochStep.Seal"/>). Null if the seal names none, or if it is not sealed.
/// </param>
public sealed record EpochState(
    uint ModeEpoch,
    RegisterEpoch Epoch,
    RegisterEpoch Origin,
    RegisterKind Kind,
    IReadOnlyList<string> Voters,
    bool IsSealed,
    ShardMode? Next = null)
{
    /// <summary>Before the first epoch.</summary>
    public static EpochState None { get; } = new(0, default, default, default, [], IsSealed: false);

    /// <summary>
    /// Voters that were not read at the end of the last epoch (<see cref="EpochStep.Merge.Lost"/>), until
    /// <see cref="EpochLog.ForgetLost"/>.
    /// </summary>
    public IReadOnlyList<string> Lost { get; init; } = [];

    /// <summary>An epoch has begun and not ended. Commands of clients and changes of ownership and mode have no effect.</summary>
    public bool IsRunning => Epoch != RegisterEpoch.None;
}

/// <summary>
/// Applies the Raft log entries that begin and end register epochs (<see cref="EpochStep"/>) to a shard's state. Deterministic, so all
/// replicas that have applied the same entries are equal. Not thread-safe.
/// <para>A <i>register epoch</i> is a period in which a shard runs in a leaderless mode (quorum or async). During an epoch the shard's
/// state is frozen, and each replica stores new writes in its own <i>overlay</i> on top of that state. To end the epoch, the leader
/// <i>seals</i> it, which stops writes, and then <i>merges</i> the overlays into the state through the Raft log. If the merge cannot
/// finish, a Reopen entry lets writes continue.</para>
/// </summary>
/// <remarks>
/// <para>Invariants:</para>
/// <list type="number">
/// <item><b>During an epoch nothing else changes the records.</b> The caller refuses commands, moves and mode changes
/// (<see cref="EpochState.IsRunning"/>), and expires nothing. So the state below the overlays is equal at all replicas, however
/// much of the epoch they have applied.</item>
/// <item><b>Open has no effect</b> during another epoch, a joint configuration, an unfinished slot move or a pending purge. These
/// need log entries. Members change only between epochs, so an epoch's voters stay the same.</item>
/// <item><b>A merge entry changes only a sealed epoch, and only items that are newer</b> than the state, including tombstones of
/// this merge. So the merges of several leaders may mix in any order: the newest item of each key stays, and no older one
/// replaces a tombstone. Tombstones are kept until the last merge entry. They also decide writes that the seal interrupted. After
/// that, no older items can arrive.</item>
/// <item><b>Open and the end of an epoch each raise the mode epoch.</b> So versions of an epoch are above all earlier ones in the
/// log, and below all later ones. A Reopen does not raise it, because its overlays keep their versions.</item>
/// <item><b>The mode epoch never falls, and never changes during an epoch.</b> Between epochs the caller may raise it further
/// (<see cref="Raise"/>).</item>
/// </list>
/// <para>While tombstones are kept, no state image may be taken (<see cref="IsMerging"/>). It would lack them, and a replica that
/// loads it could undo a delete.</para>
/// </remarks>
public sealed class EpochLog(IMergeTarget records, EpochState state) : IMergedState
{
    private readonly SortedDictionary<ReadOnlyMemory<byte>, Stamp> _tombstones = new(Overlays.KeyOrder.Instance);

    /// <summary>The current state.</summary>
    public EpochState State { get; private set; } = state;

    /// <summary>A merge of the current epoch has begun. No state image may be taken before the epoch has ended.</summary>
    public bool IsMerging { get; private set; }

    /// <summary>The tombstones of the merge, until <see cref="Forget"/>.</summary>
    public IReadOnlyCollection<KeyValuePair<ReadOnlyMemory<byte>, Stamp>> Tombstones => _tombstones;

    /// <summary>Applies a step.</summary>
    /// <param name="step">The step.</param>
    /// <param name="index">The index of its entry.</param>
    /// <param name="mayOpen">
    /// False during a joint configuration, an unfinished move or a pending purge, or if the voters are not those in force.
    /// </param>
    public EpochChange Apply(EpochStep step, ulong index, bool mayOpen)
    {
        switch (step)
        {
            case EpochStep.Open open when !State.IsRunning && mayOpen && AreValidVoters(open.Voters):
                State = new EpochState(
                    State.ModeEpoch + 1,
                    new RegisterEpoch(index),
                    new RegisterEpoch(index),
                    open.Kind,
                    open.Voters,
                    IsSealed: false)
                { Lost = State.Lost };
                return EpochChange.Opened;
            case EpochStep.Seal seal when seal.Epoch == State.Epoch && State is { IsRunning: true, IsSealed: false }:
                State = State with { IsSealed = true, Next = seal.Next };
                return EpochChange.Sealed;
            case EpochStep.Reopen reopen when reopen.Epoch == State.Epoch && State is { IsRunning: true, IsSealed: true }:
                State = State with { Epoch = new RegisterEpoch(index), IsSealed = false, Next = null };
                return EpochChange.Opened;
            case EpochStep.Merge merge when Takes(merge):
                foreach (var item in merge.Items)
                {
                    Merge(in item);
                }

                if (!merge.IsLast)
                {
                    return EpochChange.Merged;
                }

                State = EpochState.None with { ModeEpoch = State.ModeEpoch + 1, Lost = merge.Lost };
                return EpochChange.Ended;
            default:
                return EpochChange.None;
        }
    }

    /// <summary>Drops the tombstones. Call it after <see cref="EpochChange.Ended"/>, once all waiting writes are decided.</summary>
    public void Forget()
    {
        _tombstones.Clear();
        IsMerging = false;
    }

    /// <summary>Raises the mode epoch to at least this one. Not while an epoch runs.</summary>
    public void Raise(uint modeEpoch)
    {
        Invariant.Require(!State.IsRunning, "the versions of an epoch belong together");
        State = State with { ModeEpoch = Math.Max(State.ModeEpoch, modeEpoch) };
    }

    /// <summary>Another mode switch has begun, so the voters that an earlier one skipped no longer matter.</summary>
    public void ForgetLost() => State = State with { Lost = [] };

    /// <summary>
    /// Adds the state to a hash, and the tombstones of an unfinished merge. Tombstones of a finished merge are not part of the
    /// state, so <see cref="Forget"/> does not change the hash.
    /// </summary>
    public void AddTo(ref StableHash hash)
    {
        hash.Add(State.ModeEpoch);
        hash.Add(State.Epoch.Value);
        foreach (var voter in State.Lost)
        {
            hash.Add(Encoding.UTF8.GetBytes(voter));
        }

        if (!State.IsRunning)
        {
            return;
        }

        hash.Add(State.Origin.Value);

        // The kind, the sealed flag and the next mode are packed into one word, a byte for each.
        var sealedByte = State.IsSealed ? 1UL : 0;
        var nextModeByte = State.Next is { } next ? (ulong)next : 0;
        hash.Add(((ulong)State.Kind << 16) | (sealedByte << 8) | nextModeByte);
        hash.Add((ulong)State.Voters.Count);
        foreach (var voter in State.Voters)
        {
            hash.Add(Encoding.UTF8.GetBytes(voter));
        }

        foreach (var (key, stamp) in _tombstones)
        {
            hash.Add(key.Span);
            hash.Add(((ulong)stamp.Version.SlotEpoch << 32) | stamp.Version.ModeEpoch);
            hash.Add(stamp.Version.Counter);
            hash.Add(stamp.Version.Sub);
            hash.Add(stamp.Expired ? 1UL : 0);
        }
    }

    /// <inheritdoc/>
    public Version VersionOf(ReadOnlySpan<byte> key)
    {
        var version = records.VersionOf(key);
        if (_tombstones.Count == 0 || !_tombstones.TryGetValue(key.ToArray(), out var tombstone))
        {
            return version;
        }

        return tombstone.Version.CompareTo(version) > 0 ? tombstone.Version : version;
    }

    /// <summary>The description of the current epoch for a replica.</summary>
    /// <param name="self">The replica's name.</param>
    /// <param name="slots">The slots that the shard owns.</param>
    /// <param name="view">The records.</param>
    /// <param name="timeMs">The log time.</param>
    public EpochTerms TermsFor(string self, SlotEpochs slots, IRecordView view, long timeMs)
    {
        Invariant.Require(State.IsRunning, "only an epoch that runs has terms");
        var position = State.Voters.ToList().IndexOf(self);
        return new EpochTerms(
            State.Epoch,
            State.Origin,
            State.Kind,
            State.ModeEpoch,
            position < 0 ? null : new Voter((ushort)position),
            State.Voters.Count,
            slots,
            view,
            timeMs);
    }

    /// <summary>Whether a list has 1 to 64 names, in ascending order and without duplicates.</summary>
    private static bool AreValidVoters(IReadOnlyList<string> voters)
    {
        for (var i = 1; i < voters.Count; i++)
        {
            if (string.CompareOrdinal(voters[i - 1], voters[i]) >= 0)
            {
                return false;
            }
        }

        return voters.Count is > 0 and <= 64;
    }

    /// <summary>Whether a merge entry would have an effect now: it belongs to the current epoch, and that epoch is sealed.</summary>
    public bool Takes(EpochStep.Merge merge) => merge?.Epoch == State.Epoch && State is { IsRunning: true, IsSealed: true };

    /// <summary>
    /// Applies one item of a merge entry, unless the state has the same or a newer write. A caller that may have to wait for records from
    /// the disk can apply the items one by one before it calls <see cref="Apply"/>. It must check <see cref="Takes"/> first.
    /// </summary>
    public void Merge(in Item item)
    {
        IsMerging = true;
        var version = records.VersionOf(item.Key.Span);
        // The key's newest write is its record or the tombstone that this merge has left, whichever has the higher version.
        var isDeleted = _tombstones.TryGetValue(item.Key, out var tombstone) && tombstone.Version.CompareTo(version) >= 0;
        var current = isDeleted ? tombstone : new Stamp(version, Expired: false);
        if (item.Stamp <= current)
        {
            return;
        }

        if (item.IsGone)
        {
            records.Remove(item.Key);
            _tombstones[item.Key] = item.Stamp;
        }
        else
        {
            records.Put(in item);
        }
    }
}
