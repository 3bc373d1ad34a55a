using System.Numerics;
using System.Runtime.InteropServices;

namespace Flotilla.Data.Pages;

/// <summary>
/// A memory allocator with one free list for each size class. It divides slabs (large blocks of memory) into blocks, each with a header and
/// a page. A freed block is a hole.
/// <para>A new block reuses a hole of exactly its size, or else is appended to the open slab. So a steady load moves nothing. Holes of
/// sizes that are no longer requested are reclaimed by evacuating their slab: its pages move elsewhere, as when a log-structured file
/// system cleans a segment (Rosenblum and Ousterhout, 1992).</para>
/// </summary>
internal sealed class BlockAllocator(SlabPool pool)
{
    private const int HeaderBytes = 8;
    private const int LeastStepBytes = 64;
    private const int SizesPerDoubling = 32;

    /// <summary>The number of slabs among which an evacuation chooses the emptiest.</summary>
    private const int Candidates = 256;

    private readonly List<Slab?> _slabs = []; // by slab number; null where a slab was released
    private readonly Stack<int> _unusedSlabNumbers = new();
    private readonly Dictionary<int, Address> _firstHoles = []; // by size; the holes of one size form a doubly linked list
    private Slab? _openSlab;
    private int _lastCandidate;

    /// <summary>The bytes of the blocks with pages.</summary>
    public long UsedBytes { get; private set; }

    /// <summary>The bytes of the freed blocks. The end of a slab that was never written is no hole, since it takes no RAM.</summary>
    public long HoleBytes { get; private set; }

    /// <inheritdoc cref="PageStore.RoundUp"/>
    public static int RoundUp(int pageBytes) => SizeOf(pageBytes) - HeaderBytes;

    public Span<byte> SpanAt(Address block)
    {
        var bytes = BytesFrom(block);
        return bytes.Slice(HeaderBytes, MemoryMarshal.AsRef<Header>(bytes).PageBytes);
    }

    public Memory<byte> MemoryAt(Address block) => _slabs[block.Slab]!.Bytes.Slice(block.Offset + HeaderBytes, HeaderAt(block).PageBytes);

    /// <summary>Loads bytes that may reach beyond the block, because reading the block's length would wait for RAM.</summary>
    public void LoadIntoCpuCache(Address block, int offset, int bytes)
    {
        var rest = BytesFrom(block);
        var end = Math.Min(rest.Length, offset + bytes);
        pool.LoadIntoCpuCache(rest[Math.Min(offset, end)..end]);
    }

    public Address Allocate(PageId page, int pageBytes)
    {
        var size = SizeOf(pageBytes);
        var block = FirstHole(size);
        if (block == Address.None)
        {
            block = Append(size);
        }
        else
        {
            RemoveHole(block, size);
        }

        HeaderAt(block) = new Header(page, pageBytes);
        UsedBytes += size;
        return block;
    }

    public void Free(Address block)
    {
        pool.NoteFreed(SpanAt(block));
        ref var header = ref HeaderAt(block);
        header = header with { Page = PageId.None };
        var size = SizeOf(header.PageBytes);
        UsedBytes -= size;
        AddHole(block, size);
    }

    /// <summary>Moves the pages out of a slab with many holes, if it finds one, and releases it. Returns the bytes moved.</summary>
    /// <param name="table">Gets the new addresses.</param>
    public int EvacuateSparseSlab(PageTable table)
    {
        if (FindSparseSlab() is not { } slab)
        {
            return 0;
        }

        // First close the slab and its holes, so that no page moves within it.
        var movedBytes = slab.End - slab.HoleBytes;
        if (_openSlab == slab)
        {
            _openSlab = null;
        }

        foreach (var (block, header) in BlocksOf(slab).Where(static entry => entry.Header.Page == PageId.None))
        {
            RemoveHole(block, SizeOf(header.PageBytes));
        }

        foreach (var (block, header) in BlocksOf(slab).Where(static entry => entry.Header.Page != PageId.None))
        {
            table[header.Page] = Allocate(header.Page, header.PageBytes);
            SpanAt(block).CopyTo(SpanAt(table[header.Page]));
            pool.NoteFreed(SpanAt(block));
        }

        UsedBytes -= movedBytes;
        _slabs[slab.Number] = null;
        _unusedSlabNumbers.Push(slab.Number);
        pool.Release([slab.Bytes]);
        return movedBytes;
    }

    /// <summary>Returns all slabs to the pool. The allocator can't be used afterwards.</summary>
    public void ReleaseAll() => pool.Release([.. _slabs.OfType<Slab>().Select(static slab => slab.Bytes)]);

    /// <summary>
    /// Rounds a page with its header up to a size class. Few classes make it likely that a hole fits. A long page wastes a 64th of its size
    /// on average.
    /// </summary>
    private static int SizeOf(int pageBytes)
    {
        var bytes = HeaderBytes + pageBytes;
        var lowerPowerOfTwo = 1 << BitOperations.Log2((uint)bytes);
        var step = Math.Max(LeastStepBytes, lowerPowerOfTwo / SizesPerDoubling);
        return (bytes + step - 1) & -step; // Rounds up to a multiple of the step, which is a power of two.
    }

    private Span<byte> BytesFrom(Address block) => _slabs[block.Slab]!.Bytes.Span[block.Offset..];

    private ref Header HeaderAt(Address block) => ref MemoryMarshal.AsRef<Header>(BytesFrom(block));

    private ref Links LinksAt(Address hole) => ref MemoryMarshal.AsRef<Links>(BytesFrom(hole)[HeaderBytes..]);

    private Address FirstHole(int size) => _firstHoles.TryGetValue(size, out var hole) ? hole : Address.None;

    private Address Append(int size)
    {
        if (_openSlab is null || _openSlab.End + size > _openSlab.Bytes.Length)
        {
            if (!_unusedSlabNumbers.TryPop(out var number))
            {
                number = _slabs.Count;
                _slabs.Add(null);
            }

            _openSlab = new Slab(number, pool.Take());
            _slabs[number] = _openSlab;
        }

        var block = new Address(_openSlab.Number, _openSlab.End);
        _openSlab.End += size;
        return block;
    }

    private void AddHole(Address hole, int size)
    {
        var next = FirstHole(size);
        LinksAt(hole) = new Links(Address.None, next);
        if (next != Address.None)
        {
            LinksAt(next).Previous = hole;
        }

        _firstHoles[size] = hole;
        _slabs[hole.Slab]!.HoleBytes += size;
        HoleBytes += size;
    }

    private void RemoveHole(Address hole, int size)
    {
        var (previous, next) = LinksAt(hole);
        if (previous == Address.None)
        {
            _firstHoles[size] = next;
        }
        else
        {
            LinksAt(previous).Next = next;
        }

        if (next != Address.None)
        {
            LinksAt(next).Previous = previous;
        }

        _slabs[hole.Slab]!.HoleBytes -= size;
        HoleBytes -= size;
    }

    /// <summary>
    /// Examines the next slabs in round-robin order, and returns the one with the largest fraction of holes. Returns null if all of them
    /// are fuller than the average, because a later call will then find a better one.
    /// </summary>
    private Slab? FindSparseSlab()
    {
        Slab? emptiest = null;
        var highestHoleShare = HoleBytes / (double)(UsedBytes + HoleBytes);
        for (var i = 0; i < Math.Min(Candidates, _slabs.Count); i++)
        {
            _lastCandidate = (_lastCandidate + 1) % _slabs.Count;
            if (_slabs[_lastCandidate] is { } slab && slab.HoleShare >= highestHoleShare)
            {
                emptiest = slab;
                highestHoleShare = slab.HoleShare;
            }
        }

        return emptiest;
    }

    private IEnumerable<(Address Block, Header Header)> BlocksOf(Slab slab)
    {
        for (var offset = 0; offset < slab.End;)
        {
            var block = new Address(slab.Number, offset);
            var header = HeaderAt(block);
            yield return (block, header);
            offset += SizeOf(header.PageBytes);
        }
    }

    /// <summary>The header of a block. A hole's header names no page, and keeps the length of the last page stored there.</summary>
    private readonly record struct Header(PageId Page, int PageBytes);

    /// <summary>What a hole has in place of a page: its neighbours in the list of its size.</summary>
    private record struct Links(Address Previous, Address Next);

    private sealed class Slab(int number, Memory<byte> bytes)
    {
        public int Number => number;

        public Memory<byte> Bytes => bytes;

        /// <summary>The offset after the last block.</summary>
        public int End { get; set; }

        public int HoleBytes { get; set; }

        public double HoleShare => HoleBytes / (double)End;
    }
}
