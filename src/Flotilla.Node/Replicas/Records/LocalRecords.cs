using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;
using Flotilla.Node.Replicas.Disk;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Storage;
using Flotilla.Storage.Records;

namespace Flotilla.Node.Replicas.Records;

/// <summary>The records of this node on its disk, with the threads that use them (docs/internals/storage.md). Thread-safe.</summary>
internal sealed class LocalRecords : IAsyncDisposable
{
    private readonly Obstacles _obstacles;
    private readonly Action<Exception> _fatal;
    private readonly RecordUpkeep _upkeep;

    /// <param name="stores">The records.</param>
    /// <param name="disk">The state of their disk.</param>
    /// <param name="obstacles">Gets the failures that are tried again.</param>
    /// <param name="fatal">Called when the node can't continue.</param>
    public LocalRecords(RecordStores stores, DiskMonitor disk, Obstacles obstacles, Action<Exception> fatal)
    {
        Stores = stores;
        _obstacles = obstacles;
        _fatal = fatal;
        Space = disk;
        Readers = new RecordReaders(stores, obstacles, Fail);
        Writer = new RecordWriter(stores, disk, obstacles, Fail);
        _upkeep = new RecordUpkeep(stores, Writer, disk, Fail);
    }

    public RecordStores Stores { get; }

    public DiskMonitor Space { get; }

    public RecordReaders Readers { get; }

    public RecordWriter Writer { get; }

    /// <summary>The approximate uncompressed bytes of deleted replicas that are still in the files.</summary>
    public long UnreclaimedBytes => _upkeep.UnreclaimedBytes;

    /// <summary>About the size of the files if they had nothing that is deleted or replaced.</summary>
    public long LiveBytesOnDisk => BytesOnDisk(Stores.LiveBytes);

    /// <summary>The most bytes of one loop's changes for which the disk has space in each checkpoint.</summary>
    public long MaxCheckpointBytes { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); } = long.MaxValue;

    /// <summary>Starts the background task that reclaims the space of deleted records, and scrubs the files.</summary>
    public void Start() => _upkeep.Start(_obstacles, _fatal);

    /// <inheritdoc cref="RecordUpkeep.BytesOnDisk"/>
    public long BytesOnDisk(long uncompressedBytes) => _upkeep.BytesOnDisk(uncompressedBytes);

    /// <inheritdoc cref="RecordUpkeep.SpacePerByte"/>
    public double SpacePerByte => _upkeep.SpacePerByte;

    /// <summary>The fraction of the files that the largest of some replicas takes. It counts only those that have other members.</summary>
    public double LargestShareAmong(IEnumerable<HostedReplica> replicas) => replicas
        .Where(static hosted => hosted.Members.Members.Count > 1)
        .Select(hosted => _upkeep.ShareOf(hosted.Genesis.Group))
        .DefaultIfEmpty()
        .Max();

    /// <summary>Deletes a store that no replica uses any more, and frees its space soon, because the next snapshot may need it.</summary>
    public void Abandon(CachedStore store)
    {
        var bytes = store.Records.Bytes;
        Writer.Abandon(store, deleted: () => _upkeep.Reclaim(store.Number, bytes));
    }

    /// <summary>Checks that so many bytes of a snapshot fit. If deleted records occupy the needed space, a compaction follows.</summary>
    /// <exception cref="IOException">The disk has too little free space now, or its free space can't be read.</exception>
    public void RequireSpace(long bytes)
    {
        if (Space.HasSpaceFor(bytes))
        {
            return;
        }

        var garbageBytes = Stores.Disk.Bytes - LiveBytesOnDisk;
        if (Space.HasSpaceFor(bytes - garbageBytes))
        {
            _upkeep.RequestCompaction();
        }

        throw new IOException(
            $"The disk has no space for {bytes} bytes of a snapshot in addition to the reserve for the log. Free up space on it.",
            NoSpace.DiskFull);
    }

    /// <summary>Requests a compaction if the disk is short of space, and more than a tenth of the files is garbage.</summary>
    public void CompactIfShortOfSpace()
    {
        if (Space.IsShort && LiveBytesOnDisk < Space.RecordBytes / 10 * 9)
        {
            _upkeep.RequestCompaction();
            _upkeep.Wake();
        }
    }

    /// <summary>
    /// Deletes the records of a replica that has ended, and frees their space soon. False if the disk is too full for that.
    /// </summary>
    /// <param name="group">The replica's group.</param>
    /// <param name="hosted">The replica; null if it ended before this start.</param>
    public async Task<bool> TryRemoveAsync(GroupId group, HostedReplica? hosted)
    {
        // Each replica keeps its records in a numbered store, which is a range of keys in the node's one database.
        var store = hosted?.Replica.Cache!.Number;
        var isRemoved = await Writer.TryRemoveAsync(group, store);
        if (isRemoved && store is { } number)
        {
            _upkeep.Reclaim(number, hosted!.Status.Bytes);
        }

        return isRemoved;
    }

    /// <summary>Terminates the node, with a message that tells the operator what to do.</summary>
    public void Fail(Exception cause) => _fatal(new NodeFailedException(
        cause switch
        {
            DamagedRecordsException => $"{cause.Message} {Rebuilding.Advice}",
            IOException => $"{cause.Message} The node stops. Its log has every write. Check the disk, and start it again.",
            OutOfMemoryException => MemoryBudget.OfProcess.Exhausted,
            _ => $"Internal error with the records on disk ({cause.GetType().Name}: {cause.Message}). "
                + "The node stops. Start it again, and report this with the log.",
        },
        cause));

    /// <summary>Ends the threads.</summary>
    public async ValueTask DisposeAsync()
    {
        Readers.Dispose();
        await _upkeep.DisposeAsync();
        await Writer.DisposeAsync();
    }
}
