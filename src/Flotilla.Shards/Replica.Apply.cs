using Flotilla.Raft;
using Flotilla.Shards.Memory;
using Flotilla.Shards.Modes;

namespace Flotilla.Shards;

/// <content>Applies committed entries, a bounded amount of <see cref="Work"/> in each flush.</content>
public sealed partial class Replica
{
    /// <summary>A follower that is behind for longer sends linearizable reads to the leader. Milliseconds.</summary>
    private const double LongBehindMs = 250;

    /// <summary>
    /// A start applies the log again, so work counts towards a snapshot. But only by this part, because a snapshot takes time too.
    /// </summary>
    private const int WorkPerSnapshotByte = 8;

    /// <summary>The smallest possible node may be unable to apply an entry that adds or removes more bytes of records.</summary>
    private const long LargeEntryBytes = 64 << 20;

    private readonly List<CommandResult> _results = [];
    private bool _wantsResults;
    private long _bytesBeforeEntry;
    private Instant _behindSince = Instant.Never;

    /// <summary>The work that the replicas of one loop share; null if this replica shares none.</summary>
    public ApplyTurns? Turns
    {
        get;
        set => (field, _reads.LongReads) = (value, value?.LongReads ?? new());
    }

    /// <summary>
    /// A part of the entry after <see cref="LastApplied"/> is applied, so the records are not those of any index. The flush that ends
    /// this entry begins no other. So whatever needs a whole entry gets its turn, however long the backlog is.
    /// </summary>
    public bool IsPaused => _machine.IsPaused;

    /// <summary>The last flush has left committed entries that it could have applied.</summary>
    public bool IsBehind =>
        _behindSince != Instant.Never && _machine.Pause != Pause.ForRecords && !AwaitsCheckpoint && !_claim.Waits && !IsHalted;

    /// <summary>Its place among the replicas that are behind, lowest first; 0 for none. Only for <see cref="ApplyTurns"/>.</summary>
    internal long Turn { get; set; }

    private bool HasUnapplied => _machine.LastApplied < Raft.CommitIndex;

    // Whether the log's state here can't answer a read soon.
    private bool LeavesToOthers(bool stale, Instant now) =>
        !stale && _behindSince < now && Raft.Role != Role.Leader && now.MsSince(_behindSince) > LongBehindMs;

    private void Apply(ClockReading clock)
    {
        var budget = _claim.Waits || Turns?.MayApply(this) == false ? 0 : _options.ApplyBytesPerFlush;
        var (before, work, fetching) = (_machine.LastApplied, 0L, false);
        if (IsPaused)
        {
            // Records that have arrived are used at once, before they can be evicted.
            var mayResume = _machine.Pause == Pause.ForRecords ? _hasFetched && !_claim.Waits : budget > 0;
            work = mayResume && !IsHalted ? Apply(_machine.Entry, clock) : 0;
        }
        else
        {
            while (work < budget && !fetching && !IsPaused && HasUnapplied && !AwaitsCheckpoint)
            {
                fetching = !_committed.TryTake(Raft, LastApplied.Next, (int)(budget - work), _now, _output.Effects, out var entry);
                work += fetching ? 0 : Apply(entry, clock);
            }
        }

        if (_machine.IsFetchingForCommand && !_claim.Waits && !IsHalted)
        {
            _committed.Ahead(Raft, LastApplied.Next).ForEach(_machine.Prefetch);
        }

        _committed.Forget();
        _behindSince = !fetching && HasUnapplied ? Instant.Min(_behindSince, _now) : Instant.Never;
        Turns?.Applied(this, work);
        if (_machine.LastApplied > before)
        {
            Raft.Applied(_machine.LastApplied);
            _logClock.Saw(_machine.LogTimeMs, _now);
        }
    }

    // Begins or continues an entry, and returns the work.
    private long Apply(Entry entry, ClockReading clock)
    {
        var (epochs, workBefore) = (_machine.Epochs.State, IsPaused ? _machine.EntryWork : 0);
        if (IsPaused)
        {
            _machine.Resume(_options.ApplyBytesPerFlush);
            _wantsResults = _wantsResults && _writes.Applying(entry.Index, entry.Term, _output);
        }
        else
        {
            _bytesBeforeEntry = Records.Bytes;
            _wantsResults = _writes.Applying(entry.Index, entry.Term, _output);
            _machine.Apply(in entry, _wantsResults ? _results : null, _options.ApplyBytesPerFlush);
        }

        if (IsPaused && Cache is not null)
        {
            _guard ??= new EntryGuard(_machine, _options.MaxEntryMemoryBytes, bytes => _committed.After(Raft, LastApplied.Next, bytes));
        }

        if (!IsPaused)
        {
            _guard = null;
            Raft.NoteChecksum(_machine.Checksum);
            var cost = Math.Max(entry.Cost, _machine.EntryWork / WorkPerSnapshotByte);
            _snapshots.Applied(cost);
            _checkpoints.Applied(cost);
            if (_wantsResults)
            {
                AnswerWrites();
            }

            NoteEpoch(epochs, clock);
            if (entry.Kind == EntryKind.Configuration
                && Raft.ConfigurationAt(entry.Index.Previous).HasMarks && !Raft.ConfigurationAt(entry.Index).HasMarks)
            {
                // One side was kept. Applying the log again may give the other side's data, so new members must get a snapshot.
                _ = LetGo(entry.Index, entry.Index, clock);
            }
            else if (HasCheckpoints && Math.Abs(Records.Bytes - _bytesBeforeEntry) > LargeEntryBytes)
            {
                // A node that is added later, or returns with less memory, gets a snapshot instead of this entry.
                _ = LetGo(entry.Index, entry.Index, clock);
            }
        }

        return _machine.EntryWork - workBefore;
    }

    // Answers the writes of the entry that was just applied, or decides what they wait for.
    private void AnswerWrites()
    {
        if (AwaitsRecovery)
        {
            _writes.Doubt(_output);
        }
        else if (InSyncGate.Holds(_machine.Ownership))
        {
            _writes.Hold(_results, _output);
        }
        else
        {
            _writes.Resolve(_results, _output);
        }
    }
}
