using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>Reads the database, or a snapshot of it, which this view then owns.</summary>
internal sealed unsafe class RocksView : IDiskView
{
    private readonly string _folder;
    private readonly RocksHandle _db;
    private readonly RocksHandle? _snapshot;
    private readonly RocksHandle _options;

    public RocksView(string folder, RocksHandle db, RocksHandle? snapshot)
    {
        _folder = folder;
        _db = db;
        _snapshot = snapshot;
        _options = NewOptions();
    }

    public byte[]? Find(ReadOnlySpan<byte> key)
    {
        nint error = 0;
        var value = Rocks.Get(_db, _options, key, key.Length, out var bytes, ref error);
        try
        {
            RocksErrors.Check(error, _folder);
            return value == 0 ? null : new ReadOnlySpan<byte>((byte*)value, (int)bytes).ToArray();
        }
        finally
        {
            Rocks.Free(value);
        }
    }

    public void Read(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, Func<ReadOnlySpan<byte>, ReadOnlySpan<byte>, bool> visit)
    {
        if (from.SequenceCompareTo(end) >= 0)
        {
            return;
        }

        // Without the bound, RocksDB would step through all deleted keys beyond it.
        fixed (byte* bound = end)
        {
            using var options = NewOptions();
            Rocks.SetUpperBound(options, bound, end.Length);
            Rocks.SetFillsCache(options, 0);
            using var iterator = new RocksHandle(() => Rocks.CreateIterator(_db, options), Rocks.FreeIterator, options);

            // Calls with the raw pointer skip the handle's reference counting. That is safe, because only this method disposes the handle.
            var rawIterator = iterator.DangerousGetHandle();
            for (Rocks.Seek(iterator, from, from.Length); Rocks.IsValid(rawIterator) != 0; Rocks.Next(rawIterator))
            {
                var key = new ReadOnlySpan<byte>(Rocks.Key(rawIterator, out var keyBytes), (int)keyBytes);
                var value = new ReadOnlySpan<byte>(Rocks.Value(rawIterator, out var valueBytes), (int)valueBytes);
                if (!visit(key, value))
                {
                    return;
                }
            }

            // An iterator also becomes invalid when a read fails, so check why the loop has ended.
            nint error = 0;
            Rocks.GetError(iterator, ref error);
            RocksErrors.Check(error, _folder);
        }
    }

    public void Dispose()
    {
        _options.Dispose();
        _snapshot?.Dispose();
    }

    private RocksHandle NewOptions()
    {
        var options = new RocksHandle(Rocks.CreateReadOptions, Rocks.FreeReadOptions, _snapshot ?? _db);
        if (_snapshot is not null)
        {
            Rocks.SetSnapshot(options, _snapshot);
        }

        return options;
    }
}
