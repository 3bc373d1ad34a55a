using System.Collections.Concurrent;
using Flotilla.Machines;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Raft;
using Flotilla.Storage.Records;

namespace Flotilla.Node.Replicas.Records;

/// <summary>
/// Reclaims the space of deleted records, which RocksDB by itself does only while it receives writes. Also scrubs all records slowly, once
/// a day, to find a damaged file while the other replicas are still intact.
/// <para>An open view (read snapshot) keeps the records that were deleted after it was taken. <see cref="RecordWriter.Changes"/> counts the
/// commits, and so tells which views are older than a deletion. A store is the range of keys that holds one replica's records.</para>
/// </summary>
/// <param name="stores">The records.</param>
/// <param name="writer">Says whether the records change.</param>
/// <param name="disk">Says whether the disk is nearly full.</param>
/// <param name="failed">Called when damage is found.</param>
internal sealed class RecordUpkeep(RecordStores stores, RecordWriter writer, DiskMonitor disk, Action<Exception> failed)
    : PeriodicTask("the check of the records on disk")
{
    private const long ScrubbedBytesPerTick = 16 << 20;
    private const double ScrubEveryMs = 24 * 3_600_000;
    private const double FirstScrubMs = 60_000;

    /// <summary>The node counts as idle after this long without a commit. A node that gets writes commits more often.</summary>
    private const double IdleMs = 15_000;

    /// <summary>Less garbage is not worth a compaction.</summary>
    private const long LeastGarbage = 1 << 20;

    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(4);

    private readonly ConcurrentQueue<(uint Store, long Bytes, long Commits)> _dropped = new();
    private Instant _scrubAt = NodeClock.Now.PlusMs(FirstScrubMs);
    private byte[] _scrubResumeKey = [];
    private Instant _idleAt;
    private long _commitsAtLastTick;
    private long _commitsAtLastCompaction = -1;
    private long _mostLiveBytes; // since the last compaction
    private long? _commitsWhenDue; // The number of commits when the next compaction became due; null if none is due.
    private volatile bool _isCompactionRequested;
    private double _compression = 1; // The size of the files divided by their uncompressed size.
    private bool _hasCompacted; // since _compression was measured
    private long _fileBytesAtLastTick;
    private volatile Dictionary<GroupId, double> _shares = []; // Replaced as a whole, and never changed.
    private long _unmeasuredBytes; // How much the size of the files has risen and fallen since _compression was measured.

    /// <summary>The uncompressed bytes of the stores that wait for <see cref="Reclaim"/>. Any thread.</summary>
    public long UnreclaimedBytes => _dropped.Sum(static store => store.Bytes);

    /// <summary>Estimates the disk space of stored records, as if all were compressed equally well. Any thread.</summary>
    public long BytesOnDisk(long uncompressedBytes) => (long)(uncompressedBytes * Volatile.Read(ref _compression));

    /// <summary>The disk space that a copy needs for each byte of <see cref="RecordStores.RecordBytes"/>; at most 1. Any thread.</summary>
    public double SpacePerByte { get => Volatile.Read(ref field); private set => Volatile.Write(ref field, value); } = 1;

    /// <summary>The fraction of the files that belongs to a group. It changes far more slowly than their size. Any thread.</summary>
    public double ShareOf(GroupId group) => _shares.GetValueOrDefault(group);

    /// <summary>Frees the space of a store that was just dropped, once no view keeps it. Any thread.</summary>
    public void Reclaim(uint store, long bytes)
    {
        _dropped.Enqueue((store, bytes, writer.Changes));
        Wake();
    }

    /// <summary>Requests a compaction, because some work needs the space of deleted records. Any thread.</summary>
    public void RequestCompaction() => _isCompactionRequested = true;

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

        while (_dropped.TryPeek(out var dropped) && !writer.Views.HasAnyBefore(dropped.Commits) && disk.IsInPlace())
        {
            await RunOnOwnThreadAsync(() => stores.Reclaim(dropped.Store, stop));
            _dropped.TryDequeue(out _);
            _hasCompacted = true;
        }

        await UpdateMeasurementsAsync();
        if (IsCompactionDue())
        {
            _commitsWhenDue ??= _commitsAtLastTick;
        }
        else
        {
            _commitsWhenDue = null;
        }

        // Only views from before the compaction became due must close first. So overlapping backups can't put it off for ever.
        var mayCompact = _commitsWhenDue is { } commits && !writer.Views.HasAnyBefore(commits) && disk.IsInPlace();
        if (mayCompact)
        {
            await RunOnOwnThreadAsync(() => Compact(stop));
            _hasCompacted = true;
            await UpdateMeasurementsAsync();
        }
        else if (NodeClock.Now >= _scrubAt)
        {
            await RunOnOwnThreadAsync(Scrub);
        }

        return Pause;
    }

    private static async Task RunOnOwnThreadAsync(Action work)
    {
        using var thread = Machine.Current.StartThread("record-upkeep");
        await thread.Run(work);
    }

    /// <summary>
    /// A measurement visits every file, so it is repeated only once the files have changed by 1/64, or after a compaction. That may have
    /// removed records that took almost no space, and with the old ratio the remaining ones would look like garbage.
    /// </summary>
    private async Task UpdateMeasurementsAsync()
    {
        var fileBytes = stores.Disk.Bytes;
        _unmeasuredBytes += Math.Abs(fileBytes - _fileBytesAtLastTick);
        _fileBytesAtLastTick = fileBytes;
        if ((_hasCompacted || _unmeasuredBytes > fileBytes / 64) && disk.IsInPlace())
        {
            _hasCompacted = false;
            _unmeasuredBytes = 0; // A failure is not retried at once, so that it can't prevent compactions and scrubs.
            await RunOnOwnThreadAsync(Measure);
        }
    }

    private void Measure()
    {
        var compression = stores.Disk.MeasureCompression();
        Volatile.Write(ref _compression, compression);

        // The ratio alone overestimates small records, whose overhead is larger in memory than in the files.
        var recordBytes = stores.RecordBytes;
        var fileBytes = Math.Max(1.0, stores.Disk.Bytes);
        SpacePerByte = recordBytes == 0 ? 1 : Math.Min(compression, fileBytes / recordBytes);
        _shares = stores.MeasureGroups().ToDictionary(static group => group.Key, group => Math.Min(1, group.Value / fileBytes));
    }

    /// <summary>Updates the figures that are tracked from tick to tick, and decides whether a full compaction is worth its cost.</summary>
    private bool IsCompactionDue()
    {
        var commits = writer.Changes;
        var liveBytes = stores.LiveBytes;
        var fileBytes = stores.Disk.Bytes;
        if (commits != _commitsAtLastTick)
        {
            _idleAt = NodeClock.Now.PlusMs(IdleMs);
        }

        // While writes go on, RocksDB compacts by itself, so more garbage is tolerated.
        var isIdle = NodeClock.Now >= _idleAt;
        var toleratedBytes = isIdle || disk.IsLow ? LeastGarbage : IRecordDisk.CompactionBytes;
        _commitsAtLastTick = commits;
        _mostLiveBytes = Math.Max(_mostLiveBytes, liveBytes);
        return _isCompactionRequested || HasMuchGarbage() || WasSpaceFreedOnLowDisk();

        // A compaction may rewrite all files, so it should free at least a third of them.
        bool HasMuchGarbage() =>
            commits != _commitsAtLastCompaction && fileBytes > BytesOnDisk(liveBytes + (liveBytes / 2)) + toleratedBytes;

        // On a low disk, users delete records to free space. So a compaction is due once they have deleted 1/32 of the data. The deleted
        // records count with their full size, because they may be the ones that could not be compressed.
        bool WasSpaceFreedOnLowDisk() => disk.IsLow && _mostLiveBytes - liveBytes > BytesOnDisk(_mostLiveBytes) / 32;
    }

    private void Compact(CancellationToken stop)
    {
        // An open view may keep some of the garbage alive. Then this compaction is not recorded, so that another one can follow.
        if (!writer.Views.HasAnyBefore(_commitsAtLastTick))
        {
            _commitsAtLastCompaction = _commitsAtLastTick;
        }

        _mostLiveBytes = 0;
        _commitsWhenDue = null;
        stores.Disk.Compact([], [], stop); // Empty bounds mean all keys.
        _isCompactionRequested = false;
    }

    private void Scrub()
    {
        try
        {
            // An empty key means that the scrub has reached the end, and that the next one starts from the beginning.
            _scrubResumeKey = stores.Check(_scrubResumeKey, ScrubbedBytesPerTick) ?? [];
            if (_scrubResumeKey.Length == 0)
            {
                _scrubAt = NodeClock.Now.PlusMs(ScrubEveryMs);
            }
        }
        catch (DamagedRecordsException e)
        {
            failed(e);
        }
    }
}
