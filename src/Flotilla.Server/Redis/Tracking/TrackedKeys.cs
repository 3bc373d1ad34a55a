using Flotilla.Data;

namespace Flotilla.Server.Redis.Tracking;

/// <summary>A key that some clients may have in their caches.</summary>
/// <param name="key">The key of the record, with the prefix of its database.</param>
internal sealed class TrackedKey(byte[] key)
{
    /// <summary>The key of the record, with the prefix of its database.</summary>
    public byte[] Key => key;

    /// <summary>The clients that have read the key since they were last told of a change.</summary>
    public HashSet<TrackingSession> Readers { get; } = [];

    /// <summary>When a client has last read the key, in the milliseconds of <see cref="Machine.NowMs"/>.</summary>
    public long LastReadMs { get; set; }

    /// <summary>The key's place in the order of eviction.</summary>
    public LinkedListNode<TrackedKey>? Place { get; set; }
}

/// <summary>The table of which clients have read which keys. Not thread-safe.</summary>
internal sealed class TrackedKeys
{
    private const int BytesPerKey = 300; // The entry, its set of readers, and its places in the table and in the list.
    private const int BytesPerReader = 60; // One place in each of two sets.

    private readonly Dictionary<ReadOnlyMemory<byte>, TrackedKey> _byKey = new(SameBytes.Instance);
    private readonly LinkedList<TrackedKey> _oldestFirst = [];

    /// <summary>The number of keys.</summary>
    public int Count => _byKey.Count;

    /// <summary>The number of pairs of a key and a reader.</summary>
    public long ReaderCount { get; private set; }

    /// <summary>The approximate memory of the table.</summary>
    public long Bytes { get; private set; }

    /// <summary>The key whose last read is the oldest; null if the table is empty.</summary>
    public TrackedKey? Oldest => _oldestFirst.First?.Value;

    /// <summary>The entry of a key; null if no client has read it.</summary>
    public TrackedKey? Find(ReadOnlyMemory<byte> key) => _byKey.GetValueOrDefault(key);

    /// <summary>Records that a client reads a key. The key is copied.</summary>
    public void Add(ReadOnlyMemory<byte> key, TrackingSession reader)
    {
        if (Find(key) is not { } entry)
        {
            entry = new TrackedKey(key.ToArray());
            entry.Place = _oldestFirst.AddLast(entry);
            _byKey[entry.Key] = entry;
            Bytes += BytesPerKey + key.Length;
        }
        else
        {
            _oldestFirst.Remove(entry.Place!);
            _oldestFirst.AddLast(entry.Place!);
        }

        entry.LastReadMs = Machine.Current.NowMs;
        if (entry.Readers.Add(reader))
        {
            reader.Keys.Add(entry);
            ReaderCount++;
            Bytes += BytesPerReader;
        }
    }

    /// <summary>Removes one reader of a key, if it is there. The key leaves the table with its last reader.</summary>
    public void Remove(TrackedKey entry, TrackingSession reader)
    {
        if (!entry.Readers.Remove(reader))
        {
            return;
        }

        reader.Keys.Remove(entry);
        ShrinkIfSparse(reader.Keys);
        ShrinkIfSparse(entry.Readers);
        ReaderCount--;
        Bytes -= BytesPerReader;
        if (entry.Readers.Count == 0)
        {
            _byKey.Remove(entry.Key);
            _oldestFirst.Remove(entry.Place!);
            Bytes -= BytesPerKey + entry.Key.Length;
        }
    }

    /// <summary>Removes a reader from all its keys.</summary>
    public void RemoveAll(TrackingSession reader)
    {
        foreach (var entry in reader.Keys.ToArray())
        {
            Remove(entry, reader);
        }

        if (Count == 0)
        {
            _byKey.TrimExcess();
        }
    }

    // A set keeps the capacity that it once needed, and that memory would not be counted.
    private static void ShrinkIfSparse<T>(HashSet<T> set)
    {
        const int SmallCapacity = 16;
        if (set.Capacity > SmallCapacity && set.Count < set.Capacity / 4)
        {
            set.TrimExcess();
        }
    }
}
