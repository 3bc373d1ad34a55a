using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;

namespace Flotilla.Storage.Records;

/// <summary>
/// Reads the records of one store (one replica's key range in RocksDB) when the cache does not have them. Every call may block or throw
/// <see cref="IOException"/>. Thread-safe.
/// </summary>
public sealed class StoredRecords : IStoredRecords
{
    private readonly IDiskView _disk;
    private readonly uint _store;
    private readonly KeySpace _space;
    private readonly Func<uint, bool>? _isDropped; // Null if _disk is a snapshot that keeps the records even if the store is dropped.

    internal StoredRecords(IDiskView disk, uint store, KeySpace space, Func<uint, bool>? isDropped)
    {
        _disk = disk;
        _store = store;
        _space = space;
        _isDropped = isDropped;
    }

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record)
    {
        if (_disk.Find(RecordFormat.Key(_store, _space, key)) is not { } bytes)
        {
            ThrowIfDropped();
            record = default;
            return false;
        }

        // The version and the expiry time come first. ReadStamp moves the span past them, so that only the value remains.
        ReadOnlySpan<byte> value = bytes;
        var (version, expiresAtMs) = RecordFormat.ReadStamp(ref value);
        record = new Record(key.ToArray(), bytes.AsMemory(^value.Length), version, expiresAtMs);
        return true;
    }

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, byte[]? end, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        // A lambda cannot capture a ref parameter, so the visitor is copied here, and copied back at the end.
        var copy = visitor;
        var startKey = RecordFormat.Key(_store, _space, from);
        var endKey = end is null ? RecordFormat.Key(_store, _space + 1) : RecordFormat.Key(_store, _space, end);
        _disk.Read(
            startKey,
            endKey,
            (key, value) =>
            {
                var (version, expiresAtMs) = RecordFormat.ReadStamp(ref value);
                return copy.Visit(key[RecordFormat.PrefixBytes..], value, version, expiresAtMs);
            });
        ThrowIfDropped();
        visitor = copy;
    }

    // The keys of a dropped store are deleted, and a read must not report them as missing records. Call this after the read, because
    // the store may be dropped during the read.
    private void ThrowIfDropped()
    {
        if (_isDropped?.Invoke(_store) == true)
        {
            throw new IOException($"Store {_store} was dropped, so its records are unknown.");
        }
    }
}
