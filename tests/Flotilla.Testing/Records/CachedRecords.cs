using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Storage.Records;

namespace Flotilla.Testing.Records;

/// <summary>A cache in front of a store on a simulated disk.</summary>
public sealed class CachedRecords
{
    private readonly RecordStores _stores;
    private readonly uint _store;

    /// <summary>Begins without records.</summary>
    public CachedRecords(long maxBytes)
    {
        _stores = new RecordStores(Disk);
        _store = _stores.Create();
        Cache.MaxBytes = maxBytes;
    }

    /// <summary>The cache.</summary>
    public RecordCache Cache { get; } = new();

    /// <summary>The disk.</summary>
    public SimulatedRecordDisk Disk { get; } = new();

    /// <summary>The records of the checkpoints that were written.</summary>
    public StoredRecords Stored => _stores.RecordsOf(_store);

    /// <summary>All records of a checkpoint that was just taken, or else of a new one, in a view that does not change.</summary>
    public IRecordView All(RecordCheckpoint? checkpoint = null) =>
        (checkpoint ?? Cache.TakeCheckpoint()).Over(_stores.RecordsOf(_store, Disk.TakeView()));

    /// <summary>Writes a checkpoint, and does not tell the cache yet.</summary>
    public void Write(RecordCheckpoint checkpoint) => _stores.Import(_store, checkpoint);

    /// <summary>Writes all changes, evicts, and answers all reads. Returns their number.</summary>
    public int Serve()
    {
        var (checkpoint, reads) = (Cache.TakeCheckpoint(), new List<RecordRead>());
        Write(checkpoint);
        Cache.Committed(checkpoint);
        Cache.TakeReads(reads);
        Cache.Evict();
        foreach (var read in reads)
        {
            read.Execute(Stored);
            Cache.Fill(read);
        }

        return reads.Count;
    }
}
