using Flotilla.Raft;
using Flotilla.Registers;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Tracks which writes of a replica have reached the disk. A persist is one numbered request of the replica to write to the log. Only the
/// log's writer uses this class.
/// </summary>
internal sealed class ReplicaOnDisk
{
    /// <summary>The newest persist appended.</summary>
    public PersistSequence Appended { get; set; }

    /// <summary>The newest persist that was reported to the loop as durable.</summary>
    public PersistSequence Reported { get; set; }

    /// <summary>Something has become durable and was not reported yet.</summary>
    public bool IsReportDue { get; set; }

    /// <summary>The registers of the replica.</summary>
    public RegistersOnDisk Registers { get; } = new();
}

/// <summary>
/// Tracks which writes in the modes quorum and async have reached the disk. In these modes a replica stores writes in registers instead of
/// Raft entries, and keeps them in a table in memory, the overlay. A checkpoint saves that table to a file. Only the log's writer uses this
/// class, except for <see cref="OverlayBytes"/>.
/// </summary>
internal sealed class RegistersOnDisk
{
    private long _overlayBytes;

    /// <summary>The newest persist appended.</summary>
    public PersistNumber Appended { get; set; }

    /// <summary>The last persist that was reported to the loop as durable.</summary>
    public PersistNumber Reported { get; set; }

    /// <summary>The log's number for the newest persist; 0 if this process has written none.</summary>
    public ulong Number { get; set; }

    /// <summary>The loop was asked for a checkpoint that has not ended yet.</summary>
    public bool CheckpointRequested { get; set; }

    /// <summary>The approximate size of the overlay, in bytes. The loop writes it, and the log's writer reads it.</summary>
    public long OverlayBytes
    {
        get => Volatile.Read(ref _overlayBytes);
        set => Volatile.Write(ref _overlayBytes, value);
    }
}
