using Flotilla.Machines.Disk;
using Flotilla.Storage.Blocks;
using Flotilla.Topology;
using Flotilla.Wire.Log;

namespace Flotilla.Storage.Snapshots;

/// <summary>The result of writing a chunk.</summary>
public enum ChunkOutcome
{
    /// <summary>The chunk was written, and <see cref="SnapshotReceiver.NextOffset"/> is after it.</summary>
    Written = 0,

    /// <summary>
    /// The chunk does not start at <see cref="SnapshotReceiver.NextOffset"/>, because it was repeated or an earlier one was lost.
    /// Nothing was written. Continue from that offset.
    /// </summary>
    NotNext = 1,

    /// <summary>The chunk does not match its checksum, or exceeds the announced size. Nothing was written. Send it again.</summary>
    Damaged = 2,
}

/// <summary>
/// Receives a snapshot file from another node in chunks, verifies the whole file, and then moves it to its final name. All chunks
/// belong to one file, which a random id identifies. Chunks of another file go to another receiver, so that the chunks of two
/// transfers never mix (hazard 25). Each group has at most one receiver.
/// Holds only the current chunk in memory. Not thread-safe.
/// </summary>
/// <remarks>
/// After an <see cref="IOException"/> the received bytes are deleted. Everything else stays as it is, and the transfer may start
/// again.
/// </remarks>
public sealed class SnapshotReceiver : IDisposable
{
    private readonly SnapshotStore _store;
    private readonly PartialSnapshot _partial;
    private readonly IDiskFile _file;
    private bool _closed;

    internal SnapshotReceiver(SnapshotStore store, PartialSnapshot partial, IDiskFile file)
    {
        _store = store;
        _partial = partial;
        _file = file;
    }

    /// <summary>The snapshot as it was announced.</summary>
    public SnapshotInfo Info => _partial.Info;

    /// <summary>The offset of the next chunk. Above 0 at the beginning if an interrupted transfer continues.</summary>
    public long NextOffset => _partial.NextOffset;

    /// <summary>All bytes were received, and <see cref="Complete"/> may be called.</summary>
    public bool IsWhole => NextOffset == Info.Bytes;

    /// <summary>
    /// Writes a chunk. <paramref name="crc"/> is the <see cref="Crc32C.Compute"/> of its bytes with seed 0. The bytes are not
    /// durable, and have no effect before <see cref="Complete"/>.
    /// </summary>
    public ChunkOutcome Write(long offset, ReadOnlySpan<byte> bytes, uint crc)
    {
        ThrowIfClosed();
        if (offset != NextOffset)
        {
            return ChunkOutcome.NotNext;
        }

        if (bytes.Length > Info.Bytes - offset || Crc32C.Compute(0, bytes) != crc)
        {
            return ChunkOutcome.Damaged;
        }

        try
        {
            _file.Write(offset, bytes);
            _partial.NextOffset += bytes.Length;
            if (_partial.NextOffset - _partial.SyncedBytes >= BlockWriter.SyncBytes)
            {
                _file.Sync();
                _partial.SyncedBytes = _partial.NextOffset;
            }
        }
        catch (IOException)
        {
            Abandon();
            throw;
        }

        return ChunkOutcome.Written;
    }

    /// <summary>
    /// Verifies the whole file and compares it with its announcement. Then makes it durable under its final name. This reads the
    /// whole file, so do not call it on a thread that others wait for.
    /// </summary>
    /// <exception cref="SnapshotRefusedException">The file is damaged, or differs from its announcement. It was deleted.</exception>
    public SnapshotInfo Complete()
    {
        ThrowIfClosed();
        if (!IsWhole)
        {
            throw new InvalidOperationException($"{NextOffset} of {Info.Bytes} bytes were received.");
        }

        try
        {
            _file.Sync();
            using (var reader = new SnapshotReader(_file, Info, Refused, closed: null))
            {
                reader.ReadToEnd();
            }

            var info = _store.Publish(_partial.Name, Info);
            _closed = true;
            _store.Forget(_partial);
            return info;
        }
        catch (IOException)
        {
            Abandon();
            throw;
        }
    }

    /// <summary>Deletes the received bytes. For a transfer that will not continue.</summary>
    public void Abandon()
    {
        if (!_closed)
        {
            _closed = true;
            _file.Dispose();
            _store.Abandon(_partial.Name);
            _store.Forget(_partial);
        }
    }

    /// <summary>
    /// If <see cref="Complete"/> was not called, closes the file and keeps the received bytes. A
    /// <see cref="SnapshotStore.BeginReceive"/> of the same snapshot continues with these bytes. They are deleted if
    /// another snapshot of the group is received, and at the next start.
    /// </summary>
    public void Dispose()
    {
        if (!_closed)
        {
            _closed = true;
            _file.Dispose();
            _store.Park(_partial);
        }
    }

    private void ThrowIfClosed()
    {
        if (_closed)
        {
            throw new InvalidOperationException("This transfer was completed, failed, or was disposed of.");
        }
    }

    private SnapshotRefusedException Refused(long offset, string what) =>
        new($"The snapshot {Info} that was received can't be used (offset {offset}: {what}). "
            + "It was deleted; the sender has to send it again, or another.");
}

/// <summary>
/// A partly received snapshot. At most one receiver uses it at a time. Between receivers the store keeps it (it is <i>parked</i>), so
/// that an interrupted transfer can resume.
/// </summary>
internal sealed class PartialSnapshot(SnapshotInfo info, string name)
{
    public SnapshotInfo Info { get; } = info;

    public string Name { get; } = name;

    public long NextOffset { get; set; }

    public long SyncedBytes { get; set; }

    /// <summary>A receiver uses it. Protected by the lock of the store.</summary>
    public bool IsInUse { get; set; } = true;
}
