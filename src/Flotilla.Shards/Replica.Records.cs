using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Shards.Epochs;
using Flotilla.Shards.Image;
using Flotilla.Shards.Memory;

namespace Flotilla.Shards;

/// <content>
/// Waits for records that are not in memory (docs/internals/storage.md). Whatever lacks one has changed nothing yet, and tries again in
/// the flush after an answer from the disk. Only then are records evicted. Who gets no turn in that flush may have to ask again.
/// </content>
public sealed partial class Replica
{
    /// <summary>About the size of an idempotency key or a result in a head.</summary>
    private const int HeadBytesPerResult = 40;

    private readonly HeldCalls _fetching = new(); // requests for the registers
    private readonly CheckpointSchedule _checkpoints;
    private readonly MemoryClaim _claim;
    private ReplicaOptions? _forSmallestMember;
    private EntryGuard? _guard; // of the paused entry
    private bool _hasFetched;
    private bool _evictsMore;

    /// <summary>The cache in front of the records on disk; null if all are in memory. Another one after a snapshot was installed.</summary>
    public CachedStore? Cache => _machine.Store.Cache?.Store;

    /// <summary>Its durable state is its last checkpoint. Otherwise it is a snapshot, which an earlier release could load.</summary>
    public bool HasCheckpoints => Cache is not null && _machine.Level >= FormatLevel.RecordsOnDisk;

    /// <summary>The node sets this before a flush.</summary>
    public CheckpointLag Lag { get; set; }

    /// <summary>What a smaller member can spare for idempotency keys, in bytes; null if none is smaller. The node sets this.</summary>
    public long? MaxIdempotencyBytes
    {
        get;
        set
        {
            if (value != field)
            {
                field = value;
                _forSmallestMember = value is { } bytes ? _options.WithIdempotencyBytes(bytes) : null;
            }
        }
    }

    /// <summary>The reads so far that found all in memory, and those that waited for the disk.</summary>
    public (long Hits, long Misses) Lookups => _reads.Lookups;

    /// <summary>A checkpoint is being written.</summary>
    public bool WritesCheckpoint => _checkpoints.IsUnderWay;

    /// <summary>About how many bytes a checkpoint writes beside the changes.</summary>
    public long HeadBytes => (_machine.IdempotencyKeyCount + _machine.RecordedResultCount) * HeadBytesPerResult;

    /// <summary>The memory that the next entry needs, if the replica has stopped in it for lack of memory; otherwise null.</summary>
    public long? OversizedEntryBytes => _guard?.NeededBytes;

    /// <summary>A new write would have to wait for the disk, or for memory.</summary>
    public bool IsHeldUp => Lag >= CheckpointLag.HoldsWrites || _machine.Pause == Pause.ForRecords || IsHalted;

    private bool IsHalted => _guard is { Halts: true };

    // Only where a checkpoint can begin, or it would wait for ever.
    private bool AwaitsCheckpoint => Lag == CheckpointLag.HoldsEntries && _machine.MayTakeImage;

    /// <summary>Fits batches and entries to the memory of the smallest member. The node calls this.</summary>
    /// <param name="maxBytes">
    /// The most bytes of the records that one batch names. A larger one gets <see cref="ResultCode.Overloaded"/>, with this number as the
    /// counter of its version.
    /// </param>
    /// <param name="replicas">How many replicas share a node's memory.</param>
    public void LimitBatches(long maxBytes, int replicas) => _heavy.LimitBatches(maxBytes, replicas);

    /// <summary>The checkpoint for a clean stop; null if the last one is enough, or if there can be none now.</summary>
    public StateCheckpoint? TakeLastCheckpoint() =>
        HasCheckpoints && _machine.MayTakeImage && LastApplied > Raft.CheckpointIndex ? TakeCheckpoint(withEvents: true) : null;

    /// <summary><see cref="ReplicaOutput.Checkpoint"/> is durable. Null if it has failed; the next one has its changes too.</summary>
    public void CheckpointTaken(StateCheckpoint? checkpoint, ClockReading clock)
    {
        _checkpoints.Ended(checkpoint is not null, clock.Now);
        checkpoint?.Changes.Committed();
        if (checkpoint?.Head is not null)
        {
            Raft.CheckpointTaken(checkpoint.Index, clock.Now);
        }
    }

    /// <summary>One of <see cref="ReplicaOutput.Reads"/> has succeeded.</summary>
    public void RecordsFetched(RecordRead read)
    {
        ArgumentNullException.ThrowIfNull(read);
        if (read.Cache.Store == Cache)
        {
            read.Cache.Fill(read);
            _hasFetched = true;
        }
    }

    /// <summary>It gets no more flushes, so the other replicas must not wait for its <see cref="IWorkingMemory"/>.</summary>
    public void ReleaseMemory() => _claim.Release();

    private void RetryAfterFetch(ClockReading clock)
    {
        if (_guard?.Machine != _machine)
        {
            _guard = null;
        }

        _guard?.Measure(Cache!);
        _hasFetched |= _claim.BeginFlush(Cache, (HasUnapplied && !IsHalted) || _scripts.Count > 0, AwaitsCheckpoint, _now);
        if (!_hasFetched)
        {
            return;
        }

        _reads.Fetched();
        _scripts.Fetched();
        _moves.Stir();
        _registers.Step(new RegisterInput.Fetched(), clock);
        for (var n = _fetching.Count; n > 0 && _fetching.TryTake(out var call); n--)
        {
            Route(call, Way, clock);
        }

        _fetching.Emptied();
    }

    private void Save()
    {
        if (_snapshots.IsDue(Raft, LastApplied, HasCheckpoints, _now))
        {
            _snapshots.Begun();
            (_output.Image, Raft.SnapshotUnderWay) = (TakeImage(), LastApplied);
        }

        // A start would have to import a snapshot that is newer than the checkpoint.
        var replacesSnapshot = HasCheckpoints && (Raft.SnapshotUnderWay ?? Raft.SavedIndex) > Raft.CheckpointIndex;
        _checkpoints.Asked |= !WritesCheckpoint && (replacesSnapshot || Lag != CheckpointLag.None);
        if (Cache is not null && LastApplied > LogIndex.Zero && _checkpoints.IsDue(Records.Bytes, HeadBytes, _now))
        {
            _output.Checkpoint = TakeCheckpoint(withEvents: _checkpoints.IsUnhurried(_now));
            _checkpoints.Begun(Records.Bytes);
        }
    }

    private StateCheckpoint TakeCheckpoint(bool withEvents)
    {
        var image = TakeImage();
        return new StateCheckpoint(LastApplied, LastTerm, image.Changes!, HasCheckpoints ? new Head(image, _machine, withEvents) : null);
    }

    private void TendCache()
    {
        Cache?.MaxBytes = Math.Min(Cache.MaxBytes, _options.MaxCacheBytes);
        _guard?.Limit(Cache!);
        (_hasFetched, _evictsMore) = (false, Cache?.Evict() == false);
        if (Cache is not { } cache)
        {
            return;
        }

        // A halted entry gives up its turn, or the other replicas would wait for ever.
        _guard?.Check(cache);
        var runs = IsPaused && OversizedEntryBytes is null;
        _claim.EndFlush(cache, (runs ? _machine.RunningBytes : 0) + _scripts.RunningBytes, runs || _scripts.IsRunning);
        if (!_claim.Waits)
        {
            cache.TakeReads(_output.Reads, warmsUp: !HasUnapplied); // After a start, the log needs the disk first.
        }
        else if (cache.Records.KeepsAny)
        {
            cache.Records.KeepNone();
            _evictsMore = !cache.Evict();
        }
    }
}
