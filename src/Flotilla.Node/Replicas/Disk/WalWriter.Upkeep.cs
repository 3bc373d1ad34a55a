using Flotilla.Raft;
using Flotilla.Storage;
using Flotilla.Storage.Segments;

namespace Flotilla.Node.Replicas.Disk;

/// <content>
/// Asks groups to free the oldest segment, one at a time as <see cref="LogUpkeep"/> decides. The writer only asks. Other threads
/// take and write snapshots. The thread pool reads the entries that are appended again, for one group at a time.
/// </content>
internal sealed partial class WalWriter
{
    private volatile bool _isTooLong;
    private long _lookAt;
    private volatile bool _isReadingAgain;

    /// <summary>The log is longer than <see cref="LogUpkeep.TargetBytes"/>. Any thread.</summary>
    public bool IsTooLong => _isTooLong;

    /// <summary>Reports that a group can't free its entries yet. Any thread.</summary>
    public void Refuse(GroupId group)
    {
        var job = WalJob.Rent();
        job.Refusals.Add(group);
        Submit(job);
    }

    private void Relieve()
    {
        var (length, written, groups) = (_wal.LengthBytes, _wal.WrittenBytes, _wal.GroupCount);
        if (written < _lookAt)
        {
            return;
        }

        _lookAt = written + LogUpkeep.MinSpacingBytes;
        _isTooLong = length > _upkeep.TargetBytes(groups);
        if (_isReadingAgain
            || !_upkeep.IsDue(length, written, groups)
            || _upkeep.Next(
                _wal.OldestPins(),
                _upkeep.TargetBytes(groups) - length,
                written,
                _relief.IsWriting(),
                NodeClock.Now) is not { } next)
        {
            return;
        }

        var pin = next.Pin;
        if (next.How == Relief.Rewrite)
        {
            if (_wal.Keep(pin.Group) is { } kept)
            {
                _isReadingAgain = true;
                Machine.Current.Pool.Post(() => ReadAgain(kept));
            }

            return;
        }

        if (pin.Registers > 0)
        {
            _relief.AskForCheckpoint(pin.Group);
        }

        if (pin.Through > LogIndex.Zero)
        {
            _relief.LetGo(pin.Group, pin.Through, LogIndex.Max(pin.Through, _wal.LastInOlderHalf(pin.Group)));
        }
    }

    private void KeepUp(WalJob job)
    {
        foreach (var kept in job.Rewrites)
        {
            _ = _wal.Rewrite(kept); // If the group has written meanwhile, it gets another turn.
        }

        foreach (var group in job.Refusals)
        {
            _upkeep.Refused(group);
        }
    }

    private void ReadAgain(KeptEntries kept)
    {
        try
        {
            if (_wal.Read(kept))
            {
                var job = WalJob.Rent();
                job.Rewrites.Add(kept);
                Submit(job);
            }
        }
        catch (ObjectDisposedException)
        {
            // The node is stopping.
        }
        catch (Exception e)
        {
            _failed = true;
            _fatal(new NodeFailedException($"Old entries could not be read back from the write-ahead log: {e.Message}", e));
        }
        finally
        {
            _isReadingAgain = false;
        }
    }
}
