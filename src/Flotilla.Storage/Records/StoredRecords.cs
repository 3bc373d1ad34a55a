using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Machines.Disk;

namespace Flotilla.Storage.Records;

/// <summary>The records of one store. Every call may block or throw <see cref="IOException"/>. Thread-safe.</summary>
public sealed class StoredRecords : IStoredRecords
{
    private readonly IDiskView _disk;
    private readonly uint _store;
    private readonly KeySpace _space;
    private readonly Func<uint, bool>? _isDropped;

    internal StoredRecords(IDiskView disk, uint store, KeySpace space, Func<uint, bool>? isDropped) =>
        (_disk, _store, _space, _isDropped) = (disk, store, space, isDropped);

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record)
    {
        if (_disk.Find(RecordFormat.Key(_store, _space, key)) is not { } bytes)
        {
            RequireStore();
            record = default;
            return false;
        }

        ReadOnlySpan<byte> value = bytes;
        var (version, expiresAtMs) = RecordFormat.ReadStamp(ref value);
        record = new Record(key.ToArray(), bytes.AsMemory(^value.Length), version, expiresAtMs);
        return true;
    }

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, byte[]? end, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        var copy = visitor;
        _disk.Read(
            RecordFormat.Key(_store, _space, from),
            end is null ? RecordFormat.Key(_store, _space + 1) : RecordFormat.Key(_store, _space, end),
            (key, value) =>
            {
                var (version, expiresAtMs) = RecordFormat.ReadStamp(ref value);
                return copy.Visit(key[RecordFormat.PrefixBytes..], value, version, expiresAtMs);
            });
        RequireStore();
        visitor = copy;
    }

    // Call this after the read, since the store may be dropped at any time until then.
    private void RequireStore()
    {
        if (_isDropped?.Invoke(_store) == true)
        {
            throw new IOException($"Store {_store} was dropped, so its records are unknown.");
        }
    }
}
