using Flotilla.Raft;
using Flotilla.Shards.Admission.Writes;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Drivers.Saving;

/// <summary>
/// A replica's interface for backups (docs/internals/backups.md). It hands out the applied state, and helps to choose a moment at which the
/// states of all shards are consistent with each other. Use it only between two log entries.
/// <para>Three things prevent such a moment: a <em>part</em> (the prepared write of an undecided transaction over several shards), slots
/// that are frozen for a move to another shard, and a <em>register epoch</em> (a period in mode quorum or async, whose writes bypass the
/// log).</para>
/// </summary>
public sealed class ReplicaBackups : ReplicaPart
{
    private readonly EpochDriver _epochs;
    private readonly LockQueue _locks;
    private readonly List<(ulong SnapshotId, Instant Until)> _holds = [];

    internal ReplicaBackups(ReplicaContext context, EpochDriver epochs, LockQueue locks)
        : base(context)
    {
        _epochs = epochs;
        _locks = locks;
    }

    /// <summary>
    /// A fingerprint of the state, by which a backup checks that no transaction or move has run between its snapshots of two shards. Null
    /// while a transaction, a move or a register epoch may have effects that the records here lack.
    /// </summary>
    public BackupMark? Mark
    {
        get
        {
            var transactions = Machine.Transactions;
            var epoch = Machine.Epochs.State;
            if (transactions.HasParts || !Ownership.Frozen.IsEmpty || epoch.IsRunning)
            {
                return null;
            }

            return new(transactions, transactions.Ended + transactions.Commits, Ownership.Slots, Ownership.LastLineage, epoch.ModeEpoch);
        }
    }

    /// <summary>
    /// The applied state for a backup, in O(1). Any thread may read it afterwards. Null while a register epoch runs, because the state
    /// lacks its writes; the leader then ends the epoch, so repeat the call there. Also null while the
    /// state <see cref="StateMachine.IsPaused"/>.
    /// </summary>
    public StateImage? TakeBackup()
    {
        if (Machine.Epochs.State.IsRunning)
        {
            _epochs.WishForLog();
            return null;
        }

        return Machine.MayTakeImage ? Context.TakeImage(forBackup: true) : null;
    }

    /// <summary>
    /// Keeps this replica from preparing transactions and from freezing slots until the given time, so that its <see cref="Mark"/> stays
    /// the same. A time in the past ends the hold for this backup snapshot.
    /// </summary>
    public void HoldForBackup(ulong snapshotId, Instant until)
    {
        _holds.RemoveAll(hold => hold.SnapshotId == snapshotId || hold.Until <= Now);
        _holds.Add((snapshotId, until));
        _locks.HeldUntil = _holds.Max(static hold => hold.Until);
    }

    /// <summary>
    /// Why there is no <see cref="Mark"/>, as a message for the operator; null if nothing prevents one. Parts that were prepared after the
    /// given entry are ignored. At a leader, the call also requests the end of the register epoch.
    /// </summary>
    public string? MarkRefusal(LogIndex through)
    {
        if (StateMachine.KindOf(Ownership.Mode) is not null || Machine.Epochs.State.IsRunning)
        {
            _epochs.WishForLog();
        }

        if (Machine.Epochs.State.IsRunning)
        {
            return "mode quorum or async can't be interrupted: that needs a leader, "
                + "and in mode async every voter";
        }

        if (!Ownership.Unconfirmed.IsEmpty)
        {
            return "its recovery has not ended: see flotilla status";
        }

        return Ownership.Frozen.IsEmpty ? PartRefusal(through) : "a move of its slots does not end";
    }

    /// <summary>Why there is no <see cref="Mark"/>, or why it will change despite <see cref="HoldForBackup"/>; else null.</summary>
    public string? DrainRefusal() => MarkRefusal(LastApplied) ?? (_locks.IsPreparing ? TransactionWaitsFor("its replicas") : null);

    /// <summary>Describes what the oldest part up to the given entry waits for; null if all such parts have ended.</summary>
    public string? PartRefusal(LogIndex through) =>
        Machine.Transactions.Oldest is { } part && part.Index <= through
            ? TransactionWaitsFor($"shard {part.Attempt.Anchor.Shard}")
            : null;

    private static string TransactionWaitsFor(string awaited) =>
        $"a transaction waits for {awaited}: see flotilla status. In an emergency, use flotilla backup --ignore-transactions";
}
