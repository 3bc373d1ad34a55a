using System.Buffers;
using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Shards.Image;
using Flotilla.Storage.Records;

namespace Flotilla.Storage.Snapshots;

/// <summary>
/// Turns a snapshot file, in which format levels below 9 kept a replica's state, into a checkpoint. A snapshot has only committed
/// entries, so a node can do this alone, before Raft starts.
/// </summary>
/// <remarks>
/// The records go into a new store in several commits, so that they need not fit into memory. The last commit gives the store its head,
/// and only then is the file deleted. After a crash at any point, the next start finds either the file or the checkpoint.
/// </remarks>
internal static class SnapshotImport
{
    /// <summary>Imports a file and deletes it. Blocks.</summary>
    /// <param name="disk">The folder of the file.</param>
    /// <param name="snapshot">The file.</param>
    /// <param name="stores">The node's stores.</param>
    /// <param name="commitBytes">About how many bytes of records wait in memory for one commit.</param>
    /// <exception cref="IOException">The file is damaged, or the disk is full.</exception>
    public static void Run(IDisk disk, SnapshotInfo snapshot, RecordStores stores, long commitBytes)
    {
        var meta = new SnapshotMeta(snapshot.Index, snapshot.Term);
        var import = new ImageImport(stores, snapshot.Group, meta, $"The snapshot {disk.PathOf(snapshot.FileName)}");
        try
        {
            CopyRecords(disk, snapshot, import, stores, commitBytes);
            var state = import.Finish();
            var checkpoint = StateCheckpoint.OfImport(state.Machine, state.Configuration);
            stores.Commit(ReplicaCheckpoint.Of(snapshot.Group, checkpoint, new ArrayBufferWriter<byte>()));
        }
        finally
        {
            import.Store.EvictAll(); // The replica loads the checkpoint into a cache of its own.
        }

        disk.Delete(snapshot.FileName);
    }

    private static void CopyRecords(IDisk disk, SnapshotInfo snapshot, ImageImport import, RecordStores stores, long commitBytes)
    {
        using var file = new SnapshotReader(disk, snapshot);
        var buffer = new ArrayBufferWriter<byte>();
        while (file.TryRead(out var block))
        {
            buffer.ResetWrittenCount();
            buffer.Write(block);
            import.Add(buffer.WrittenMemory);
            if (import.Store.UnwrittenBytes >= commitBytes)
            {
                var records = import.TakePart();
                stores.Commit(records);
                records.Changes.Committed();
            }
        }
    }
}
