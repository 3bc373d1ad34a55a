using Flotilla.Machines.Linux;
using Flotilla.Machines.Memory;

namespace Flotilla.Machines.Real;

/// <summary>
/// Measures the heap in use, without garbage. It is what the last full collection found alive, plus the growth of the records
/// since then. So it includes everything in the heap, and a write or a delete shows at once. One thread at a time.
/// </summary>
/// <param name="records">Returns the approximate bytes of the records on the heap.</param>
internal sealed class MemoryMeter(Func<long> records) : IMemoryMeter
{
    private const double FirstPauseMs = 1000;
    private const double LongestPauseMs = 10_000;
    private const long TrimPauseMs = 10_000;

    private long _lastCollectionIndex = -1;
    private long _aliveAtCollection;
    private long _recordsAtCollection;
    private long _aliveAtLastRequest = long.MaxValue;
    private long _requestedAtMs;
    private long _trimmedAtMs;
    private double _pauseMs = FirstPauseMs;

    public long ResidentBytes { get; private set; }

    /// <summary>Bytes in use. Before the first full collection they include garbage.</summary>
    public long Read()
    {
        var recordBytes = records();
        var last = LastFull();
        if (last.Index != _lastCollectionIndex)
        {
            _lastCollectionIndex = last.Index;
            _aliveAtCollection = last.PromotedBytes;
            _recordsAtCollection = recordBytes;
        }

        if (last.Index == 0)
        {
            return GC.GetTotalMemory(forceFullCollection: false); // There has been no full collection yet.
        }

        return Math.Max(0, _aliveAtCollection + recordBytes - _recordsAtCollection);
    }

    /// <summary>
    /// Starts a garbage collection if it may reduce the result of <see cref="Read"/>. Freed memory other than records shows only
    /// after a collection, which may never come while writes are refused. It runs in the background, because a node that stops for
    /// longer than an election timeout loses its leaderships. Each time that it frees nothing, the pause before the next one
    /// doubles.
    /// </summary>
    public void Collect()
    {
        var nowMs = RealMachine.Instance.NowMs;
        if (nowMs - _requestedAtMs < _pauseMs)
        {
            return;
        }

        var alive = Read();
        var hasFreedMemory = alive < _aliveAtLastRequest - (alive / 64); // A change below 1/64 does not count.
        _pauseMs = hasFreedMemory ? FirstPauseMs : Math.Min(_pauseMs * 2, LongestPauseMs);
        (_requestedAtMs, _aliveAtLastRequest) = (nowMs, alive);

        // The first collection blocks, because until then garbage counts as memory in use.
        GC.Collect(GC.MaxGeneration, GCCollectionMode.Forced, blocking: _lastCollectionIndex <= 0);
    }

    public MemoryAccounts Divide(long slabBytes)
    {
        // Large arrays can fill the heap without any collection in between.
        var heapBytes = Math.Max(GC.GetGCMemoryInfo().TotalCommittedBytes, GC.GetTotalMemory(forceFullCollection: false));

        // Only Linux takes back the RAM of the blocks (slabs) that the cache has released. Elsewhere they would count as native memory.
        ResidentBytes = OperatingSystem.IsLinux() ? Environment.WorkingSet : 0;
        var nativeBytes = Math.Max(0, ResidentBytes - heapBytes - slabBytes);
        HeapHeadroom.LimitBytes = HeapLimit.Plan.HeapBeside(slabBytes, nativeBytes);

        // Native memory that the allocator merely keeps for reuse would shrink the cache, so ask the allocator to give it back.
        if (HeapLimit.Plan.SqueezesCache(nativeBytes) && RealMachine.Instance.NowMs - _trimmedAtMs >= TrimPauseMs)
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
