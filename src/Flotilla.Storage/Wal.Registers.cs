using Flotilla.Raft;
using Flotilla.Storage.Segments;

namespace Flotilla.Storage;

/// <content>
/// Register records hold a group's writes in the modes <c>quorum</c> and <c>async</c>, which bypass Raft. The log does not interpret them,
/// and reads them only at a start. A segment with such records is recycled only after a checkpoint has released them
/// (<see cref="Checkpoints.CheckpointStore"/>).
/// </content>
public sealed partial class Wal
{
    /// <summary>
    /// Appends one register record (at least 1 byte, which is copied) to the next batch. This batch must be synced before
    /// any message that depends on it is sent. Only for the appending thread.
    /// </summary>
    /// <returns>
    /// The number in the group: 1, 2, 3 … in the order of appending, across restarts. If a crash has lost a record, its number
    /// may be used again. The number of a durable record is never reused, unless the group is removed.
    /// </returns>
    public ulong AppendRegisters(GroupId group, ReadOnlyMemory<byte> records)
    {
        ArgumentOutOfRangeException.ThrowIfZero(records.Length, nameof(records));
        ThrowIfUnusable();
        var log = _index.GetOrAdd(group);
        var number = log.Pending.LastRegisters + 1;
        _batch.AddRegisters(group, number, records.Span, out var offset);
        var bytes = _batch.Length - offset;
        _changes.Add(new PendingChange(PendingKind.Registers, log, default, default, Offset: offset, Bytes: bytes, Number: number));
        log.Pending.LastRegisters = number;
        MustSync = true;
        return number;
    }

    /// <summary>
    /// Releases the register records of a group up to <paramref name="through"/>, because a durable checkpoint includes them.
    /// They can't be read any more, and segments are recycled as after <see cref="Release"/>. Does nothing for a group that is
    /// not here. Only for the appending thread.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">There is no record with that number yet.</exception>
    public void ReleaseRegisters(GroupId group, ulong through)
    {
        ThrowIfUnusable();
        if (_index.Find(group) is not { } log || through <= log.Pending.ReleasedRegisters)
        {
            return; // For example, the group was removed while its checkpoint was written.
        }

        ArgumentOutOfRangeException.ThrowIfGreaterThan(through, log.Pending.LastRegisters);
        _batch.AddRegistersReleased(group, through, log.Pending.LastRegisters);
        _changes.Add(new PendingChange(PendingKind.ReleaseRegisters, log, default, default, Number: through));
        log.Pending.ReleasedRegisters = through;
    }

    /// <summary>
    /// The durable register records of a group that are not released, in order. They are read and verified one at a time while
    /// the caller enumerates, so only their positions are in memory. Thread-safe.
    /// </summary>
    /// <exception cref="WalCorruptException">A record is damaged.</exception>
    public IEnumerable<RegisterBlob> RecoveredRegisters(GroupId group) => _index.ReadRegisters(group);

    /// <summary>
    /// The numbers of the last released and of the last durable register record of a group; 0 if there never was one. A
    /// checkpoint must be between the two. Thread-safe.
    /// </summary>
    public (ulong Released, ulong Last) RegisterNumbers(GroupId group) => _index.RegisterNumbers(group);

    /// <summary>
    /// The approximate size of a group's durable register records that a checkpoint would release. Accurate to about 16 KiB.
    /// Thread-safe.
    /// </summary>
    public long RegisterBytes(GroupId group) => _index.RegisterBytes(group);
}
