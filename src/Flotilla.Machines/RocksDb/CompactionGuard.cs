using System.Collections.Concurrent;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>
/// Delays compactions after one has filled the disk, since each retry would use up the free space that the Raft log needs. Thread-safe.
/// </summary>
/// <remarks>
/// A compaction proceeds once the disk has as much free space as the size of its input. RocksDB's own option for this is not used,
/// because it blocks manual compactions too. Manual compactions usually write far less than they read, and nothing else frees the space
/// of deleted records.
/// </remarks>
internal sealed class CompactionGuard(FileDisk files)
{
    private const int PollIntervalMs = 1000;

    /// <summary>RocksDB deletes the input files of a compaction soon after it has reported the compaction as finished.</summary>
    private const int DeletedAfterMs = 1000;

    private readonly object _gate = new();

    // The input files of compactions, by path. DeletedAtMs is long.MaxValue while the compaction runs.
    private readonly ConcurrentDictionary<string, (long Bytes, long DeletedAtMs)> _inputs = new(StringComparer.Ordinal);
    private bool _isHoldingBack;
    private int _bypasses;

    /// <summary>The size of the input files of admitted compactions, until these files are deleted.</summary>
    public long InputBytes =>
        _inputs.Values.Where(static input => input.DeletedAtMs > Environment.TickCount64).Sum(static input => input.Bytes);

    /// <summary>Starts holding compactions back, because one has failed for lack of disk space.</summary>
    public void HoldBack() => ChangeAndNotify(() => _isHoldingBack = true);

    /// <summary>Stops holding compactions back, because one has succeeded.</summary>
    public void StopHoldingBack() => ChangeAndNotify(() => _isHoldingBack = false);

    /// <summary>Admits all compactions until <see cref="EndBypass"/>, because a manual compaction may wait for delayed ones.</summary>
    public void BeginBypass() => ChangeAndNotify(() => _bypasses++);

    public void EndBypass() => ChangeAndNotify(() => _bypasses--);

    /// <summary>Blocks the thread of a compaction until the compaction may begin.</summary>
    /// <param name="inputs">The paths of the compaction's input files.</param>
    public void WaitToBegin(IReadOnlyList<string> inputs)
    {
        try
        {
            var sizes = inputs.Select(static path => (Path: path, new FileInfo(path).Length)).ToList();
            WaitForSpace(sizes.Sum(static input => input.Length));
            sizes.ForEach(input => _inputs[input.Path] = (input.Length, long.MaxValue));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The compaction will hit the same failure, and report it.
        }
    }

    /// <summary>Records that the compaction of these files has ended, successfully or not.</summary>
    public void NoteEnded(IReadOnlyList<string> inputs)
    {
        // Forget the files that RocksDB has deleted by now. For the files of this compaction, record when it will have deleted them.
        var now = Environment.TickCount64;
        foreach (var input in _inputs)
        {
            if (input.Value.DeletedAtMs <= now)
            {
                _inputs.TryRemove(input);
            }
            else if (inputs.Contains(input.Key, StringComparer.Ordinal))
            {
                _inputs[input.Key] = (input.Value.Bytes, now + DeletedAfterMs);
            }
        }
    }

    private void WaitForSpace(long bytes)
    {
        lock (_gate)
        {
            while (_isHoldingBack && _bypasses == 0 && files.FreeBytes < bytes)
            {
                _ = Monitor.Wait(_gate, PollIntervalMs);
            }
        }
    }

    private void ChangeAndNotify(Action change)
    {
        lock (_gate)
        {
            change();
            Monitor.PulseAll(_gate);
        }
    }
}
