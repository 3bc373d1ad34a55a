using System.Numerics;
using System.Runtime.InteropServices;
using Flotilla.Data.Pages;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// A hash table that remembers in which leaf of a cache's tree a read last found its key (docs/internals/memory.md). A lookup in a large
/// tree mostly waits for RAM. With this index, the CPU can load the records of several reads at the same time. Not thread-safe.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>An entry is only a hint, so writes do not maintain the index. A lookup searches the entry's leaf for the whole key, and starts
/// again at the root if the key is not there.</item>
/// <item>A page is searched only while its arena knows it as a leaf. A freed page's number may belong to a value by now, whose bytes a
/// client has chosen.</item>
/// <item>The index displaces no record. It exists only while the cache has all records, and has memory to spare.</item>
/// </list>
/// </remarks>
public sealed class LeafIndex
{
    private const int EntriesPerBucket = 8;
    private const int BucketBytes = EntriesPerBucket * 8;
    private const int BucketsPerChunk = 512;

    /// <summary>With this many records for each bucket, few buckets overflow.</summary>
    private const int RecordsPerBucket = 5;

    /// <summary>The memory of more lookups would not fit into the CPU's cache.</summary>
    private const int MaxAnnounced = 256;

    /// <summary>The bytes that usually hold the header and slots of a leaf, or a short record.</summary>
    private const int UsualPartBytes = 192;

    private readonly RecordCache _cache;
    private readonly BTree _tree;
    private readonly Arena _treePages;
    private readonly RewrittenRecords _rewritten;
    private readonly SlabPool _slabs;
    private readonly List<uint> _announced = [];
    private PageId[] _chunks = []; // The pages that hold the buckets. Each is allocated at its first use.
    private int _bucketCount;
    private int _nextVictim;

    internal LeafIndex(RecordCache cache, BTree tree, Arena treePages, RewrittenRecords rewritten, SlabPool slabs)
    {
        _cache = cache;
        _tree = tree;
        _treePages = treePages;
        _rewritten = rewritten;
        _slabs = slabs;
        Pages = new Arena(slabs);
    }

    /// <summary>Whether the other members may be used.</summary>
    public bool IsInUse => _bucketCount > 0 && _cache.IsWhole;

    /// <summary>The number of keys that wait for <see cref="LoadAnnounced"/>.</summary>
    public int Announced => _announced.Count;

    /// <summary>The memory of the buckets.</summary>
    internal Arena Pages { get; }

    /// <summary>Says that a key is about to be looked up, and has the CPU load its bucket.</summary>
    public void Announce(ReadOnlySpan<byte> key)
    {
        if (_announced.Count < MaxAnnounced)
        {
            var hash = HashOf(key);
            _announced.Add(hash);
            _slabs.LoadIntoCpuCache(MemoryMarshal.AsBytes(BucketOf(hash)));
        }
    }

    /// <summary>Has the CPU load the leaves and records of the announced keys, without waiting for them.</summary>
    public void LoadAnnounced()
    {
        foreach (var hash in _announced)
        {
            var entry = EntryOf(hash);
            if (IsUsable(entry, hash))
            {
                _treePages.LoadIntoCpuCache(entry.Leaf, offset: 0, UsualPartBytes);
                _treePages.LoadIntoCpuCache(entry.Leaf, entry.Offset, UsualPartBytes);
            }
        }

        _announced.Clear();
    }

    /// <summary>Has the same result as <see cref="RecordCache.TryGet"/>.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record)
    {
        if (_rewritten.TryGet(key, out record))
        {
            return true;
        }

        var hash = HashOf(key);
        ref var entry = ref EntryOf(hash);
        var page = entry.Leaf;
        if (!IsUsable(entry, hash) || !TryFindIn(page, key, out var leaf, out var index))
        {
            if (!_tree.Reader.TryFind(key, out page, out leaf, out index))
            {
                return false;
            }

            _treePages.NoteLeaf(page);
        }

        entry = new Entry(page, (ushort)Math.Min(leaf.OffsetOf(index), ushort.MaxValue), TagOf(hash));
        record = _tree.Reader.RecordAt(page, leaf, index);
        return true;
    }

    /// <summary>Drops the index if the records need its memory, and starts an empty one if their number has changed much.</summary>
    internal void FitToCache()
    {
        var wantedBuckets = (_tree.Count / RecordsPerBucket) + 1;
        var hasWrongSize = wantedBuckets > _bucketCount * 5L / 4 || wantedBuckets < _bucketCount / 2;
        if (_bucketCount > 0 && (hasWrongSize || !_cache.IsWhole || _cache.CachedBytes > _cache.MaxBytes))
        {
            Clear();
        }

        // Twice the memory must be free, so that a small change of the cache's limit does not drop the index again.
        if (_bucketCount == 0 && _cache.IsWhole && _cache.CachedBytes + (2 * wantedBuckets * BucketBytes) <= _cache.MaxBytes)
        {
            _bucketCount = (int)wantedBuckets;
            _chunks = new PageId[((_bucketCount - 1) / BucketsPerChunk) + 1];
        }
    }

    /// <summary>Drops the index, and returns its slabs.</summary>
    internal void Clear()
    {
        _bucketCount = 0;
        _chunks = [];
        Pages.Clear();
    }

    // The hash needs no secret seed, because keys that collide only lose their hints.
    private static uint HashOf(ReadOnlySpan<byte> key)
    {
        const uint goldenRatio = 0x9E3779B1;
        var crc = uint.MaxValue;
        for (; key.Length >= sizeof(ulong); key = key[sizeof(ulong)..])
        {
            crc = BitOperations.Crc32C(crc, MemoryMarshal.Read<ulong>(key));
        }

        foreach (var b in key)
        {
            crc = BitOperations.Crc32C(crc, b);
        }

        return unchecked(crc * goldenRatio);
    }

    // The low bits of a hash tell the keys of one bucket apart. An empty entry has the tag 0.
    private static ushort TagOf(uint hash) => (ushort)(hash | 1);

    private bool IsUsable(Entry entry, uint hash) => entry.Tag == TagOf(hash) && _treePages.IsNotedLeaf(entry.Leaf);

    private bool TryFindIn(PageId page, scoped ReadOnlySpan<byte> key, out Node leaf, out int index)
    {
        leaf = new Node(_treePages.Read(page));
        index = leaf.IndexOf(key, out var found);
        return found;
    }

    // The entry of a key, or else the one that the key may replace.
    private ref Entry EntryOf(uint hash)
    {
        var bucket = BucketOf(hash);
        foreach (ref var entry in bucket)
        {
            if (entry.Tag == TagOf(hash) || entry.Tag == 0)
            {
                return ref entry;
            }
        }

        _nextVictim = (_nextVictim + 1) % EntriesPerBucket;
        return ref bucket[_nextVictim];
    }

    // The high bits of a hash choose the bucket.
    private Span<Entry> BucketOf(uint hash)
    {
        var (chunk, bucket) = Math.DivRem((int)(((ulong)hash * (ulong)_bucketCount) >> 32), BucketsPerChunk);
        if (_chunks[chunk] == PageId.None)
        {
            AllocateChunk(chunk);
        }

        return MemoryMarshal.Cast<byte, Entry>(Pages.Edit(_chunks[chunk]).Slice(bucket * BucketBytes, BucketBytes));
    }

    private void AllocateChunk(int chunk)
    {
        var buckets = Math.Min(BucketsPerChunk, _bucketCount - (chunk * BucketsPerChunk));
        _chunks[chunk] = Pages.Allocate(buckets * BucketBytes);
        Pages.Edit(_chunks[chunk]).Clear();
    }

    /// <summary>Where a record was: its leaf, and the offset of its cell in that page.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private readonly record struct Entry(PageId Leaf, ushort Offset, ushort Tag);
}
