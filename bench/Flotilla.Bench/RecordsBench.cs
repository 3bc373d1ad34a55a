using System.Buffers.Text;
using System.Diagnostics;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Machines.RocksDb;
using Flotilla.Raft;
using Flotilla.Storage.Records;
using Version = Flotilla.Data.Version;

namespace Flotilla.Bench;

/// <summary>A cache over RocksDB, with random keys of 16 bytes. Times include checkpoints, and the merges that run meanwhile.</summary>
internal sealed class RecordsBench : IDisposable
{
    private const int Count = 1_000_000;
    private const int CheckpointBytes = 16 << 20;
    private const int BlockCacheBytes = 32 << 20;

    private readonly RocksDisk _disk;
    private readonly RecordStores _stores;
    private readonly uint _store;
    private readonly RecordCache _cache = new();
    private readonly List<RecordRead> _reads = [];
    private readonly Random _random = new(1);
    private readonly byte[] _key = new byte[16];
    private readonly byte[] _value;
    private ulong _writes;
    private long _misses;

    private RecordsBench(string folder, int valueBytes)
    {
        _disk = new RocksDisk(folder, BlockCacheBytes);
        _stores = new RecordStores(_disk);
        (_store, _value) = (_stores.Create(), new byte[valueBytes]);
    }

    public static void Run(string root)
    {
        using (var large = new RecordsBench(Path.Combine(root, "large"), 1024))
        {
            large.LargerThanMemory();
        }

        using var small = new RecordsBench(Path.Combine(root, "small"), 100);
        small.InMemory();
    }

    public void Dispose() => _disk.Dispose();

    private void LargerThanMemory()
    {
        _cache.MaxBytes = 100 << 20;
        Console.WriteLine($"{Count} values of {_value.Length} bytes, a cache of {_cache.MaxBytes >> 20} MiB");
        Time("load, in order", Count, Put);
        Time("put", Count, _ => Put(_random.Next(Count)));
        var stored = _stores.RecordsOf(_store);
        Console.WriteLine($"  on disk: {_disk.Bytes >> 20} MiB");
        _stores.Compact(_store); // So that no merge runs beside the gets.
        Time("get, RocksDB alone", Count / 5, i => stored.TryGet(Key(_random.Next(Count)), out _));
        Time("get", Count / 5, _ => Get(_random.Next(Count)));
        Time("get of a hot hundredth", Count, _ => Get(100 * _random.Next(Count / 100)));
        using var process = Process.GetCurrentProcess();
        Console.WriteLine($"  live heap: {Measure.HeapBytes() >> 20} MiB; resident at most: {process.PeakWorkingSet64 >> 20} MiB");
    }

    private void InMemory()
    {
        Console.WriteLine($"{Count} values of {_value.Length} bytes, all in memory");
        var tree = new BTree();
        for (var i = 0; i < Count; i++)
        {
            Put(i);
            tree.Put(Key(i), _value, new Version(1, 0, Count, 0), 0);
        }

        Time("get, the tree alone", Count, i => tree.TryGet(Key(_random.Next(Count)), out _));
        Time("get", Count, _ => Get(_random.Next(Count)));
        Time("put, the tree alone", 3 * Count, _ => tree.Put(Key(_random.Next(Count)), _value, new Version(1, 0, Count, 0), 0));
        Time("put", 3 * Count, _ => Put(_random.Next(Count)));
    }

    private void Time(string name, int count, Action<int> step)
    {
        _misses = 0;
        var time = Measure.Cpu(() =>
        {
            for (var i = 0; i < count; i++)
            {
                step(i);
            }
        });
        Console.WriteLine($"  {name}: {time.TotalMicroseconds / count:F1} µs, {100.0 * _misses / count:F0} % miss the cache");
    }

    private void Get(int number)
    {
        if (!_cache.TryGet(Fetched(number), out _))
        {
            throw new InvalidDataException($"Record {number} is lost.");
        }
    }

    private void Put(int number)
    {
        _cache.Put(Fetched(number), _value, new Version(1, 0, ++_writes, 0), 0);
        if (_writes % (ulong)(CheckpointBytes / (_key.Length + _value.Length)) == 0)
        {
            SpinWait.SpinUntil(() => !_disk.IsBehind);
            var checkpoint = _cache.TakeCheckpoint();
            _stores.Commit(new ReplicaCheckpoint(new GroupId(1), _store, new LogIndex(_writes), new Term(1), [], checkpoint));
            _cache.Committed(checkpoint);
        }
    }

    private byte[] Fetched(int number)
    {
        _cache.Evict();
        if (!_cache.Fetch(Key(number)))
        {
            _misses++;
            _cache.TakeReads(_reads);
            _reads[0].Execute(_stores.RecordsOf(_store));
            _cache.Fill(_reads[0]);
            _reads.Clear();
        }

        return _key;
    }

    private byte[] Key(int number)
    {
        Utf8Formatter.TryFormat(number, _key, out _, new('D', 16));
        return _key;
    }
}
