using System.Buffers;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics.X86;
using Flotilla.Data.Pages;
using Flotilla.Machines.Linux;

namespace Flotilla.Machines.Real;

/// <summary>
/// Allocates the <i>slabs</i> of the record cache: blocks of 1 MiB outside the managed heap. Their addresses are never unmapped, so even
/// a use after release can touch only another slab. On Linux a released slab gives its RAM back. Thread-safe.
/// </summary>
internal sealed unsafe class NativeSlabs : SlabPool
{
    private const int SlabBytes = 1 << 20;
    private const int CacheLineBytes = 64;

    /// <summary>Address space is reserved in larger regions, since the kernel allows a process only about 65,000 mappings.</summary>
    private const int RegionBytes = 64 * SlabBytes;

    private readonly Lock _gate = new();
    private readonly Stack<Memory<byte>> _free = new();
    private int _slabCount;

    public override Memory<byte> Take()
    {
        lock (_gate)
        {
            if (_free.Count == 0)
            {
                AddRegion();
            }

            return _free.Pop();
        }
    }

    public override void Release(IReadOnlyList<Memory<byte>> slabs)
    {
        if (slabs.Count <= 1)
        {
            Discard(slabs);
        }
        else
        {
            // Discarding a whole cache takes the kernel too long, so it runs off the caller's event loop.
            ThreadPool.QueueUserWorkItem(Discard, slabs, preferLocal: false);
        }
    }

    public override void LoadIntoCpuCache(ReadOnlySpan<byte> bytes)
    {
        // .NET has no such instruction for other CPUs.
        if (Sse.IsSupported)
        {
            fixed (byte* start = bytes)
            {
                for (var line = start - ((nuint)start % CacheLineBytes); line < start + bytes.Length; line += CacheLineBytes)
                {
                    Sse.Prefetch0(line);
                }
            }
        }
    }

    private void Discard(IReadOnlyList<Memory<byte>> slabs)
    {
        for (var i = 0; i < slabs.Count; i++)
        {
            MemoryAdvice.Discard(slabs[i].Span);
            lock (_gate)
            {
                _free.Push(slabs[i]);
            }
        }
    }

    private void AddRegion()
    {
        _slabCount += RegionBytes / SlabBytes;
        _free.EnsureCapacity(_slabCount); // Reserve capacity now, so that a release can't run out of memory.
        var region = new Region((byte*)NativeMemory.AlignedAlloc(RegionBytes, (nuint)Environment.SystemPageSize)).Memory;
        MemoryAdvice.AvoidHugePages(region.Span);
        for (var offset = 0; offset < RegionBytes; offset += SlabBytes)
        {
            _free.Push(region.Slice(offset, SlabBytes));
        }
    }

    private sealed class Region(byte* start) : MemoryManager<byte>
    {
        public override Span<byte> GetSpan() => new(start, RegionBytes);

        public override MemoryHandle Pin(int elementIndex = 0) => new(start + elementIndex);

        public override void Unpin()
        {
            // Native memory never moves.
        }

        protected override void Dispose(bool disposing)
        {
            // The memory lives as long as the process.
        }
    }
}
