using System.Collections;
using System.Runtime.InteropServices;

namespace Flotilla.Data.Pages;

/// <summary>
/// Stores the B+tree pages of a cache in slabs: large blocks of memory outside the managed heap (docs/internals/memory.md). Only long
/// values stay on the heap, where they are shared with the log and with replies.
/// <para>Freed pages leave holes, which compaction closes by moving pages. So a reference to a page's bytes, called a loan, is only valid
/// for a short time.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A slab belongs to one arena, and only the event loop of the arena's replica touches it.</item>
/// <item>A loan ends with the next change of any page, and with <see cref="Compact"/>.</item>
/// <item>Only the <see cref="PageTable"/> knows where a page lies. So a page moves without a change to the tree.</item>
/// <item>Pages move only in <see cref="Compact"/>, and its work does not depend on the size of the arena.</item>
/// <item>The owner must call <see cref="Clear"/> before it drops the arena, because no finalizer returns the slabs.</item>
/// </list>
/// </remarks>
internal sealed class Arena(SlabPool pool) : PageStore, ILender
{
    /// <summary>The lowest ratio of page bytes to hole bytes. Below this ratio, the arena is compacted.</summary>
    public const int PagesPerHole = 16;

    /// <summary>The bytes that a compaction may move for each byte by which the arena has grown, so that it keeps up with writes.</summary>
    private const int MovedPerGrownByte = 8;

    private const int MaxSlabsPerCompaction = 32;

    private readonly BitArray _leaves = new(0); // by page number
    private BlockAllocator _blocks = new(pool);
    private PageTable _table = new();
    private long _bytesAfterCompaction;

    /// <summary>Incrementing this number ends all loans. The simulator checks it to find a loan that is used too late.</summary>
    public long LoanPeriod { get; private set; }

    /// <summary>The long values, which have page numbers but are stored on the heap instead of in a slab.</summary>
    public LongValues LongValues { get; private set; } = new();

    /// <summary>The memory of all pages, including the long values.</summary>
    public long PageBytes => _blocks.UsedBytes + LongValues.Bytes;

    /// <summary>The RAM that the slabs take: pages, and the holes between them.</summary>
    public long SlabBytes => _blocks.UsedBytes + _blocks.HoleBytes;

    public override PageId Allocate(int bytes)
    {
        var page = _table.Add();
        _table[page] = _blocks.Allocate(page, bytes);
        Count++;
        return page;
    }

    public override PageId Share(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value)
    {
        Count++;
        return LongValues.Add(key, value);
    }

    public override void Free(PageId page)
    {
        LoanPeriod++;
        Count--;
        if (LongValues.IsLongValue(page))
        {
            LongValues.Remove(page);
            return;
        }

        if (IsNotedLeaf(page))
        {
            _leaves[page.Number] = false;
        }

        _blocks.Free(_table[page]);
        _table.Remove(page);
    }

    public override void Clear()
    {
        LoanPeriod++;
        Count = 0;
        _leaves.Length = 0;
        _blocks.ReleaseAll();
        _blocks = new BlockAllocator(pool);
        _table = new PageTable();
        LongValues = new LongValues();
    }

    public override Span<byte> Read(PageId page) =>
        LongValues.IsLongValue(page) ? MemoryMarshal.AsMemory(LongValues[page]).Span : _blocks.SpanAt(_table[page]);

    public override Span<byte> Edit(PageId page)
    {
        LoanPeriod++;
        return _blocks.SpanAt(_table[page]);
    }

    public override ReadOnlyMemory<byte> Lend(PageId page) =>
        LongValues.IsLongValue(page) ? LongValues[page] : pool.Lend(_blocks.MemoryAt(_table[page]), this);

    /// <summary>Lends bytes that lie outside the arena. The loan ends together with those of the pages.</summary>
    public ReadOnlyMemory<byte> Lend(Memory<byte> bytes) => pool.Lend(bytes, this);

    public void EndLoans() => LoanPeriod++;

    /// <summary>Remembers that a page is a leaf of the tree, until the page is freed.</summary>
    public void NoteLeaf(PageId page)
    {
        if (page.Number >= _leaves.Length)
        {
            _leaves.Length = 2 * page.Number;
        }

        _leaves[page.Number] = true;
    }

    /// <summary>Whether <see cref="NoteLeaf"/> was called for a page, and the page has not been freed since.</summary>
    public bool IsNotedLeaf(PageId page) => page.Number < _leaves.Length && _leaves[page.Number];

    /// <summary>Tells the CPU that about these bytes of a page will soon be read. They may lie beyond its end.</summary>
    public void LoadIntoCpuCache(PageId page, int offset, int bytes) => _blocks.LoadIntoCpuCache(_table[page], offset, bytes);

    /// <summary>Tells the CPU that bytes outside the arena will soon be read.</summary>
    public void LoadIntoCpuCache(ReadOnlySpan<byte> bytes) => pool.LoadIntoCpuCache(bytes);

    public override int RoundUp(int bytes) => BlockAllocator.RoundUp(bytes);

    /// <summary>Ends all loans. If there are too many holes, moves the pages out of the emptiest slabs and releases those slabs.</summary>
    /// <param name="harmlessBytes">The bytes of holes that are always tolerated. Otherwise a small arena would be compacted
    /// constantly.</param>
    /// <returns>False if the compaction stopped early to avoid stalling the thread.</returns>
    public bool Compact(long harmlessBytes)
    {
        LoanPeriod++;
        var maxHoleBytes = Math.Max(harmlessBytes, _blocks.UsedBytes / PagesPerHole);
        var grownBytes = Math.Max(0, SlabBytes - _bytesAfterCompaction);
        var moveBudgetBytes = SlabPool.LeastSlabBytes + (MovedPerGrownByte * grownBytes);
        var attemptsLeft = MaxSlabsPerCompaction;
        while (_blocks.HoleBytes > maxHoleBytes && moveBudgetBytes > 0 && attemptsLeft > 0)
        {
            moveBudgetBytes -= _blocks.EvacuateSparseSlab(_table);
            attemptsLeft--;
        }

        _bytesAfterCompaction = SlabBytes;
        return _blocks.HoleBytes <= maxHoleBytes;
    }
}
