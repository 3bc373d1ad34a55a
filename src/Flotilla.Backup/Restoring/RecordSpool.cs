using System.Runtime.InteropServices;
using Flotilla.Backup.Reading;
using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Redis.Collections;
using Microsoft.Win32.SafeHandles;

namespace Flotilla.Backup.Restoring;

/// <summary>
/// Holds a shard's collections in temporary files while a restore reads the shard from a backup. A collection is a root record under its
/// own key, and pages of elements under hidden keys, which lie far from the root in the backup. One file has the keys and values, and the
/// other a sorted index, so memory use does not grow with the data. Any thread may read the <see cref="Collections"/>.
/// </summary>
internal sealed class RecordSpool : IDisposable
{
    private static readonly int EntryBytes = Marshal.SizeOf<IndexEntry>();

    private readonly FileStream _records = TemporaryFile.Create();
    private readonly FileStream _index = TemporaryFile.Create();
    private SafeFileHandle? _recordsHandle;
    private SafeFileHandle? _indexHandle;
    private long _count;

    /// <summary>Adds a record. Keys must come in ascending order.</summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long expiresAtMs)
    {
        try
        {
            var entry = new IndexEntry(_records.Position, key.Length, value.Length, expiresAtMs);
            _index.Write(MemoryMarshal.AsBytes([entry]));
            _records.Write(key);
            _records.Write(value);
            _count++;
        }
        catch (IOException problem)
        {
            throw new IOException($"a shard's collections need free space in {Path.GetTempPath()} (TMPDIR): {problem.Message}", problem);
        }
    }

    /// <summary>Returns the collections, each with the key that it gets in the cluster. No record may be added afterwards.</summary>
    public IEnumerable<BackedUpCollection> Collections(Selection selection)
    {
        // Reads go through the handles, because these allow concurrent reads at any offset. Asking a stream for its handle also flushes it.
        _recordsHandle = _records.SafeFileHandle;
        _indexHandle = _index.SafeFileHandle;
        for (var index = 0L; index < _count; index++)
        {
            // Pages have hidden keys. Every other record is the root of a collection, which looks up its pages with Find.
            var (entry, key) = EntryAt(index);
            if (!HiddenRange.Contains(key))
            {
                var stored = new StoredCollection(Root.Read(ValueAt(entry))!.Value, Find);
                yield return new(selection.NewKeyOf(key).ToArray(), entry.ExpiresAtMs, stored);
            }
        }
    }

    /// <summary>Finds the record of a key by binary search. Its value is empty if the key was not added.</summary>
    public Record Find(byte[] key)
    {
        var low = 0L;
        var high = _count;
        while (low < high)
        {
            var middle = (low + high) / 2;
            var (entry, middleKey) = EntryAt(middle);
            var order = middleKey.AsSpan().SequenceCompareTo(key);
            if (order == 0)
            {
                return new Record(key, ValueAt(entry), default, entry.ExpiresAtMs);
            }

            if (order < 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return default;
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _records.Dispose();
        _index.Dispose();
    }

    private static byte[] Read(SafeFileHandle? file, long offset, int length)
    {
        var bytes = new byte[length];
        return RandomAccess.Read(file!, bytes, offset) == length ? bytes : throw new EndOfStreamException();
    }

    private (IndexEntry IndexEntry, byte[] Key) EntryAt(long index)
    {
        var entry = MemoryMarshal.Read<IndexEntry>(Read(_indexHandle, index * EntryBytes, EntryBytes));
        return (entry, Read(_recordsHandle, entry.Offset, entry.KeyBytes));
    }

    private byte[] ValueAt(IndexEntry entry) => Read(_recordsHandle, entry.Offset + entry.KeyBytes, entry.ValueBytes);

    /// <summary>An entry of the index file, which says where a record is in the file of records.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private readonly record struct IndexEntry(long Offset, int KeyBytes, int ValueBytes, long ExpiresAtMs);
}
