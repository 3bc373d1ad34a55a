using Flotilla.Data;
using Flotilla.Machines.Disk;
using Version = Flotilla.Data.Version;

namespace Flotilla.Testing.Records;

/// <summary>A tree that stands for RocksDB. The same contract tests run against both. One thread.</summary>
public sealed class SimulatedRecordDisk : IRecordDisk
{
    private const int NoSpace = 28;

    private readonly BTree _values = new();

    /// <summary>Commits fail, as on a full disk.</summary>
    public bool IsFull { get; set; }

    /// <summary>Reads fail, except those of views. A range fails after its first value.</summary>
    public bool FailsReads { get; set; }

    /// <inheritdoc/>
    public long Bytes => _values.Bytes;

    /// <inheritdoc/>
    public bool IsBehind => false;

    /// <inheritdoc/>
    public byte[]? Find(ReadOnlySpan<byte> key) => FailsReads ? throw ReadFailure() : new View(_values).Find(key);

    /// <inheritdoc/>
    public void Read(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, Func<ReadOnlySpan<byte>, ReadOnlySpan<byte>, bool> visit) =>
        TakeView().Read(from, end, (key, value) => visit(key, value) && (FailsReads ? throw ReadFailure() : true));

    /// <inheritdoc/>
    public IDiskView TakeView() => new View(_values.Snapshot());

    /// <inheritdoc/>
    public void Commit(Action<IDiskBatch> write)
    {
        var batch = new Batch(TakeView());
        write(batch);
        if (IsFull)
        {
            throw new IOException("The simulated disk is full.", NoSpace);
        }

        batch.Deleted.ForEach(key => _values.Remove(key));
        batch.Written.ForEach(put => _values.Put(put.Key, put.Value, Version.None, 0));
    }

    /// <inheritdoc/>
    public void Compact(byte[] from, byte[] end)
    {
        // A tree frees space at once.
    }

    /// <inheritdoc/>
    public void Verify()
    {
        // It has no files to damage.
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        // The values stay for the next process.
    }

    private static IOException ReadFailure() => new("The simulated read has failed.");

    private sealed class View(IRecordView values) : IDiskView
    {
        public byte[]? Find(ReadOnlySpan<byte> key) => values.TryGet(key, out var record) ? record.Value.ToArray() : null;

        public void Read(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, Func<ReadOnlySpan<byte>, ReadOnlySpan<byte>, bool> visit)
        {
            var reader = new Reader(end.ToArray(), visit);
            values.Visit(from, ref reader);
        }

        public void Dispose()
        {
            // A snapshot of a tree need not be released.
        }
    }

    private readonly struct Reader(byte[] end, Func<ReadOnlySpan<byte>, ReadOnlySpan<byte>, bool> visit) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs) =>
            key.SequenceCompareTo(end) < 0 && visit(key, value);
    }

    private sealed class Batch(IDiskView before) : IDiskBatch
    {
        private byte[] _last = [];

        public List<byte[]> Deleted { get; } = [];

        public List<(byte[] Key, byte[] Value)> Written { get; } = [];

        public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Written.Add((Next(key), value.ToArray()));

        public void Delete(ReadOnlySpan<byte> key) => Deleted.Add(Next(key));

        public void DeleteRange(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end) => before.Read(from, end, (key, _) =>
        {
            Deleted.Add(key.ToArray());
            return true;
        });

        private byte[] Next(ReadOnlySpan<byte> key) =>
            _last = key.SequenceCompareTo(_last) > 0 ? key.ToArray() : throw new ArgumentException("The keys must rise.", nameof(key));
    }
}
