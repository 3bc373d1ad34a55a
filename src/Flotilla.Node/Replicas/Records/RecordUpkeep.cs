using System.Collections.Concurrent;
using Flotilla.Machines;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Raft;
using Flotilla.Storage.Records;

namespace Flotilla.Node.Replicas.Records;

/// <summary>
/// Reclaims the space of deleted records, which RocksDB by itself does only while it receives writes. Also scrubs all records slowly, once
/// a day, to find a damaged file while the other replicas are still intact. <para>An open view (read snapshot) keeps the records that were
/// deleted after it was taken. <see cref="RecordWriter.Changes"/> counts the commits, and so tells which views are older than a
/// deletion.</para>
/// </summary>
/// <param name="stores">The records.</param>
/// <param name="writer">Says whether the records change.</param>
/// <param name="disk">Says whether the disk is nearly full.</param>
/// <param name="failed">Called when damage is found.</param>
internal sealed class RecordUpkeep(RecordStores stores, RecordWriter writer, DiskMonitor disk, Action<Exception> failed)
    : PeriodicTask("the check of the records on disk")
{
    private const long CheckedBytesPerTick = 16 << 20;
    private const double CheckEveryMs = 24 * 3_600_000;
    private const double FirstCheckMs = 60_000;

    /// <summary>Longer than the time between the checkpoints of a node that gets writes.</summary>
    private const double IdleMs = 15_000;

    /// <summary>Less garbage is not worth a compaction.</summary>
    private const long LeastGarbage = 1 << 20;

    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(4);

    private readonly ConcurrentQueue<(uint Store, long Bytes, long Changes)> _dropped = new();
    private Instant _scrubAt = NodeClock.Now.PlusMs(FirstCheckMs);
    private byte[] _scrubResumeKey = [];
    private Instant _idleAt;
    private long _seenChanges;
    private long _compactedChanges = -1;
    private long _mostLiveBytes; // since the last compaction
    private long? _dueChanges; // The changes whose garbage the next compaction must free; null if none is due.
    private volatile bool _isRequested;

    /// <summary>The bytes of the stores that wait for <see cref="Reclaim"/>. Any thread.</summary>
    public long UnreclaimedBytes => _dropped.Sum(static store => store.Bytes);

    /// <summary>Frees the space of a store that was just dropped, once no view keeps it. Any thread.</summary>
    public void Reclaim(uint store, long bytes)
    {
        _dropped.Enqueue((store, bytes, writer.Changes));
        Wake();
    }

    /// <summary>Something waits for the space of deleted records. Any thread.</summary>
    public void RequestCompaction() => _isRequested = true;

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        if (stores.Disk.CompactionFailure is { } failure)
        {
            Obstacles.Note(CompactionWait.What, failure);
        }
        else
        {
            Obstacles.End(CompactionWait.What);
        }

        while (_dropped.TryPeek(out var dropped) && !writer.Views.HasAnyBefore(dropped.Changes) && disk.IsInPlace())
        {
            await RunOnOwnThreadAsync(() => stores.Reclaim(dropped.Store, stop));
            _dropped.TryDequeue(out _);
        }

        if (IsCompactionDue())
        {
            _dueChanges ??= _seenChanges;
        }
        else
        {
            _dueChanges = null;
        }

        // Only views from before the compaction became due must close first. So overlapping backups can't put it off for ever.
        var compacts = _dueChanges is { } due && !writer.Views.HasAnyBefore(due) && disk.IsInPlace();
        var scrubs = NodeClock.Now >= _scrubAt;
        if (compacts || scrubs)
        {
            await RunOnOwnThreadAsync(compacts ? () => Compact(stop) : Scrub);
        }

        return Pause;
    }

    private static async Task RunOnOwnThreadAsync(Action work)
    {
        using var thread = Machine.Current.StartThread("record-upkeep");
        await thread.Run(work);
    }

    // A compaction may rewrite everything. So it must free a third, unless records were deleted to free space.
    private bool IsCompactionDue()
    {
        var (changes, live) = (writer.Changes, stores.LiveBytes);
        if (changes != _seenChanges)
        {
            _idleAt = NodeClock.Now.PlusMs(IdleMs);
        }

        // While writes go on, RocksDB compacts by itself, so more garbage is tolerated.
        var slack = NodeClock.Now >= _idleAt || disk.IsLow ? LeastGarbage : IRecordDisk.CompactionBytes;
        _seenChanges = changes;
        _mostLiveBytes = Math.Max(_mostLiveBytes, live);
        return _isRequested || HasMuchGarbage() || WasSpaceFreedOnLowDisk();

        bool HasMuchGarbage() => changes != _compactedChanges && stores.Disk.Bytes > live + (live / 2) + slack;
        bool WasSpaceFreedOnLowDisk() => disk.IsLow && live < _mostLiveBytes - (_mostLiveBytes / 32);
    }

    private void Compact(CancellationToken stop)
    {
        // If a view keeps later garbage, another compaction may be due after it.
        if (!writer.Views.HasAnyBefore(_seenChanges))
        {
            _compactedChanges = _seenChanges;
        }

        _mostLiveBytes = 0;
        _dueChanges = null;
        stores.Disk.Compact([], [], stop);
        _isRequested = false;
    }

    private void Scrub()
    {
        try
        {
            // An empty key means that the scrub has reached the end, and that the next one starts from the beginning.
            _scrubResumeKey = stores.Check(_scrubResumeKey, CheckedBytesPerTick) ?? [];
            if (_scrubResumeKey.Length == 0)
            {
                _scrubAt = NodeClock.Now.PlusMs(CheckEveryMs);
            }
        }
        catch (DamagedRecordsException e)
        {
            failed(e);
        }
    }
}
