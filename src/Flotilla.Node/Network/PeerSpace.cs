using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>How full the memory and the disk of another node are, as it has last reported on a stream. Thread-safe.</summary>
internal sealed class PeerSpace
{
    private volatile int _memoryPercent;
    private long _memoryBudget;
    private long _diskSpace = long.MaxValue;
    private long _replicaSpace = long.MaxValue;

    /// <summary>How full the memory is, in percent of its budget; 0 if unknown.</summary>
    public int MemoryPercent => _memoryPercent;

    /// <summary>The budget for <see cref="MemoryPercent"/> in bytes; 0 if unknown.</summary>
    public long MemoryBudget => Volatile.Read(ref _memoryBudget);

    /// <summary>By how many bytes the records on the disk may grow; unlimited if unknown.</summary>
    public long DiskSpace => Volatile.Read(ref _diskSpace);

    /// <summary>The disk space of the largest new replica that the node can take.</summary>
    public long ReplicaSpace => Volatile.Read(ref _replicaSpace);

    /// <summary>Takes the values from a frame, if it has any.</summary>
    public void Update(PeerFrame frame)
    {
        // A field of 0 means that the frame does not report the value.
        if (frame.MemoryPercent > 0)
        {
            Volatile.Write(ref _memoryBudget, (long)Math.Min(frame.MemoryBudget, long.MaxValue));
            Volatile.Write(ref _diskSpace, frame.DiskSpace is > 0 and < long.MaxValue ? (long)frame.DiskSpace : long.MaxValue);

            // A node of release 1.10.0 does not report this value, and takes a replica of half of its disk space.
            Volatile.Write(ref _replicaSpace, frame.ReplicaSpace > 0 ? long.CreateSaturating(frame.ReplicaSpace) : DiskSpace / 2);
            _memoryPercent = (int)Math.Min(frame.MemoryPercent, int.MaxValue);
        }
    }
}
