using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Storage.Records;

namespace Flotilla.Testing.Records;

/// <summary>A cache in front of a store on a simulated disk.</summary>
public sealed class CachedRecords
{
    private readonly RecordStores _stores;

    /// <summary>Begins without records.</summary>
    public CachedRecords(long maxBytes)
    {
        _stores = new RecordStores(Disk) { Slabs = new CheckedSlabs() };
        Store = _stores.Create();
        Store.MaxBytes = Cache.MaxBytes = maxBytes;
    }

    /// <summary>The caches.</summary>
    public CachedStore Store { get; }

    /// <summary>The record cache of the store.</summary>
    public RecordCache Cache => Store.Records;

    /// <summary>The disk.</summary>
    public SimulatedRecordDisk Disk { get; } = new(new SimulatedDisk());

    /// <summary>All records, in a view that does not change.</summary>
    public IRecordView All() => AllAt(Cache.TakeCheckpoint());

    /// <summary>All records of a checkpoint that has just been taken, in a view that does not change.</summary>
    public IRecordView AllAt(RecordCheckpoint checkpoint) => checkpoint.Over(_stores.RecordsOf(Cache, Disk.TakeView()));

    /// <summary>Reads the checkpoints that were written.</summary>
    public void Execute(RecordRead read) => read.Execute(_stores.RecordsOf(read.Cache));

    /// <summary>Writes a checkpoint, and does not tell the cache yet.</summary>
    public void Write(StoreCheckpoint checkpoint) => _stores.Commit(new ReplicaCheckpoint(default, default, default, checkpoint, null));

    /// <summary>Writes all changes, evicts, and answers all reads. Returns their number.</summary>
    public int Serve()
    {
        var (checkpoint, reads) = (Store.TakeCheckpoint(), new List<RecordRead>());
        if (Store.UnwrittenBytes > 0)
        {
            Write(checkpoint);
            checkpoint.Committed();
        }

        while (!Store.Evict())
        {
        }

        Store.TakeReads(reads);
        foreach (var read in reads)
        {
            Execute(read);
            read.Cache.Fill(read);
        }

        return reads.Count;
    }
}
