using Flotilla.Raft;

namespace Flotilla.Storage.Segments;

/// <content>
/// Lookups of register records, which hold the writes of the modes <c>quorum</c> and <c>async</c>. A <i>run</i> locates consecutive
/// records of one group in one segment. A reader pins the segments of its runs, so that they are not recycled while it reads.
/// </content>
internal sealed partial class GroupIndex
{
    /// <summary>See <see cref="Wal.RegisterNumbers"/>.</summary>
    public (ulong Released, ulong Last) RegisterNumbers(GroupId group)
    {
        lock (_lock)
        {
            return _groups.TryGetValue(group, out var log) ? (log.Registers.Released, log.Registers.Last) : default;
        }
    }

    /// <summary>See <see cref="Wal.RegisterBytes"/>.</summary>
    public long RegisterBytes(GroupId group)
    {
        lock (_lock)
        {
            return _groups.TryGetValue(group, out var log) ? log.Registers.Bytes : 0;
        }
    }

    /// <summary>See <see cref="Wal.RecoveredRegisters"/>.</summary>
    public IEnumerable<RegisterBlob> ReadRegisters(GroupId group)
    {
        var (runs, released) = PinRuns(group);
        try
        {
            foreach (var run in runs)
            {
                foreach (var blob in RegisterReader.Read(_disk, group, run, released))
                {
                    yield return blob;
                }
            }
        }
        finally
        {
            foreach (var run in runs)
            {
                run.Segment.Unpin();
            }
        }
    }

    private (RegisterRun[] Runs, ulong Released) PinRuns(GroupId group)
    {
        lock (_lock)
        {
            if (!_groups.TryGetValue(group, out var log))
            {
                return ([], 0);
            }

            RegisterRun[] runs = [.. log.Registers.Runs];
            foreach (var run in runs)
            {
                run.Segment.Pin();
            }

            return (runs, log.Registers.Released);
        }
    }
}
