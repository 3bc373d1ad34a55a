using Flotilla.Machines.Linux;
using Flotilla.Machines.Memory;

namespace Flotilla.Machines.Real;

/// <summary>
/// Measures the heap in use, without garbage: the bytes that the last full collection found alive, plus the growth of the records since
/// then. So the measurement covers everything in the heap, and yet reflects a write or a delete at once. One thread at a time.
/// </summary>
/// <param name="records">Returns the approximate bytes of the records on the heap.</param>
internal sealed class MemoryMeter(Func<long> records) : IMemoryMeter
{
    private const double MinIntervalMs = 1000;
    private const double MaxIntervalMs = 10_000;
    private const long TrimIntervalMs = 10_000;

    private long _lastCollectionIndex = -1;
    private long _aliveAtCollection;
    private long _recordsAtCollection;
    private long _aliveAtLastRequest = long.MaxValue;
    private long _requestedAtMs;
    private long _trimmedAtMs;
    private double _intervalMs = MinIntervalMs;

    public long ResidentBytes { get; private set; }

    /// <summary>Bytes in use. Before the first full collection they include garbage.</summary>
    public long Read()
    {
        var recordBytes = records();
        var lastFull = LastFull();
        if (lastFull.Index != _lastCollectionIndex)
        {
            _lastCollectionIndex = lastFull.Index;
            _aliveAtCollection = lastFull.PromotedBytes;
            _recordsAtCollection = recordBytes;
        }

        if (lastFull.Index == 0)
        {
            return GC.GetTotalMemory(forceFullCollection: false); // There has been no full collection yet.
        }

        return Math.Max(0, _aliveAtCollection + recordBytes - _recordsAtCollection);
    }

    /// <summary>
    /// Starts a garbage collection if it may reduce the result of <see cref="Read"/>. Freed memory other than records shows only
    /// after a collection, and the runtime may never start one while writes are refused. The collection runs in the background, because a
    /// node that pauses for longer than an election timeout loses its leaderships. After a collection that frees nothing, the minimum
    /// interval until the next one doubles.
    /// </summary>
    public void Collect()
    {
        var nowMs = RealMachine.Instance.NowMs;
        if (nowMs - _requestedAtMs < _intervalMs)
        {
            return;
        }

        var alive = Read();
        var hasFreedMemory = alive < _aliveAtLastRequest - (alive / 64); // A change below 1/64 does not count.
        _intervalMs = hasFreedMemory ? MinIntervalMs : Math.Min(_intervalMs * 2, MaxIntervalMs);
        _requestedAtMs = nowMs;
        _aliveAtLastRequest = alive;

        // The first collection blocks, because until then garbage counts as memory in use.
        var isFirstCollection = _lastCollectionIndex <= 0;
        GC.Collect(GC.MaxGeneration, GCCollectionMode.Forced, blocking: isFirstCollection);
    }

    public MemoryAccounts Divide(long slabBytes)
    {
        // The first number dates from the last collection. Large arrays may have grown the heap since, which the second number shows.
        var heapBytes = Math.Max(GC.GetGCMemoryInfo().TotalCommittedBytes, GC.GetTotalMemory(forceFullCollection: false));

        // Only Linux takes back the RAM of the blocks (slabs) that the cache has released. Elsewhere released slabs would count as
        // native memory, so the resident size is treated as unknown there.
        ResidentBytes = OperatingSystem.IsLinux() ? Environment.WorkingSet : 0;
        var nativeBytes = Math.Max(0, ResidentBytes - heapBytes - slabBytes);
        HeapHeadroom.LimitBytes = HeapLimit.Plan.HeapBeside(slabBytes, nativeBytes);

        // Native memory that the allocator merely keeps for reuse would shrink the cache, so ask the allocator to give it back.
        if (HeapLimit.Plan.SqueezesCache(nativeBytes) && RealMachine.Instance.NowMs - _trimmedAtMs >= TrimIntervalMs)
        {
            _trimmedAtMs = RealMachine.Instance.NowMs;
            Malloc.Trim();
        }

        return HeapLimit.Plan.Divide(heapBytes, nativeBytes);
    }

    /// <summary>The last collection of the whole heap.</summary>
    public static GCMemoryInfo LastFull()
    {
        var blocking = GC.GetGCMemoryInfo(GCKind.FullBlocking);
        var background = GC.GetGCMemoryInfo(GCKind.Background);
        return background.Index > blocking.Index ? background : blocking;
    }
}
