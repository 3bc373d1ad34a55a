using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Shards;

/// <summary>
/// Two marks of one replica are equal only if it has applied no transaction of several shards in between, no slot has come or gone,
/// and no register epoch has run. A snapshot replaces the table, and so changes the mark too.
/// </summary>
public sealed record BackupMark(object Table, long Transactions, SlotEpochs Slots, long LastLineage, uint ModeEpoch);

/// <content>What a view for a backup needs of a replica (docs/internals/backups.md). Only between two entries.</content>
public sealed partial class Replica
{
    private readonly List<(ulong View, Instant Until)> _holds = [];

    /// <summary>Null while a transaction, a move or a register epoch may have effects that the records here lack.</summary>
    public BackupMark? Mark => Transactions.HasParts || !Ownership.Frozen.IsEmpty || _machine.Epochs.State.IsRunning
        ? null
        : new(
            Transactions, Transactions.Ended + Transactions.Commits, Ownership.Slots, Ownership.LastLineage,
            _machine.Epochs.State.ModeEpoch);

    /// <summary>Until then, this replica proposes no part and no Freeze. A past time ends the hold of this view.</summary>
    public void HoldForBackup(ulong view, Instant until)
    {
        _holds.RemoveAll(hold => hold.View == view || hold.Until <= _now);
        _holds.Add((view, until));
        _locks.HeldUntil = _holds.Max(static hold => hold.Until);
    }

    /// <summary>Why there is no <see cref="Mark"/>, apart from parts after an entry. A leader then ends its register epoch.</summary>
    public string? MarkRefusal(LogIndex through)
    {
        if (StateMachine.KindOf(Ownership.Mode) is not null || _machine.Epochs.State.IsRunning)
        {
            _epochs.WishForLog();
        }

        return _machine.Epochs.State.IsRunning ? "its register epoch does not end: that needs a leader, and in mode async every voter"
            : !Ownership.Frozen.IsEmpty ? "a move of its slots does not end"
            : PartRefusal(through);
    }

    /// <summary>Why there is no <see cref="Mark"/>, or why it will change although this replica is held.</summary>
    public string? DrainRefusal() => MarkRefusal(LastApplied) ?? (_locks.IsPreparing ? Stuck("its replicas") : null);

    /// <summary>Says what a part up to an entry waits for; null if all of them have ended.</summary>
    public string? PartRefusal(LogIndex through) =>
        Transactions.Oldest is { } part && part.Index <= through ? Stuck($"shard {part.Attempt.Anchor.Shard}") : null;

    private static string Stuck(string awaited) =>
        $"a transaction waits for {awaited}: see flotilla status. In an emergency, use flotilla backup --ignore-transactions";
}
