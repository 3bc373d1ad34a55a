using System.Runtime.InteropServices;

namespace Flotilla.Data.Pages;

/// <summary>Pages as arrays on the managed heap, for trees of a bounded size. They need no release, and are copied on write.</summary>
internal sealed class HeapPages : PageStore
{
    private readonly Stack<PageId> _unused = new();
    private List<Entry> _entries = [default]; // by page number, which begins at 1
    private long _snapshots;

    /// <summary>The present pages, for any thread to read. This copies a reference for each page, and none of their bytes.</summary>
    public HeapPages Snapshot()
    {
        _snapshots++;
        return new HeapPages { _entries = [.. _entries], Count = Count };
    }

    public override PageId Allocate(int bytes) => Add(GC.AllocateUninitializedArray<byte>(bytes));

    public override PageId Share(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value) => Add(MemoryMarshal.AsMemory(value));

    public override void Free(PageId page)
    {
        _entries[page.Number] = default;
        _unused.Push(page);
        Count--;
    }

    public override void Clear()
    {
        _entries = [default];
        _unused.Clear();
        _unused.TrimExcess();
        Count = 0;
    }

    public override Span<byte> Read(PageId page) => _entries[page.Number].Bytes.Span;

    public override Span<byte> Edit(PageId page)
    {
        if (_entries[page.Number].SnapshotsBefore != _snapshots)
        {
            _entries[page.Number] = new Entry(Read(page).ToArray(), _snapshots);
        }

        return Read(page);
    }

    public override ReadOnlyMemory<byte> Lend(PageId page) => _entries[page.Number].Bytes;

    private PageId Add(Memory<byte> bytes)
    {
        if (!_unused.TryPop(out var page))
        {
            page = new PageId(_entries.Count);
            _entries.Add(default);
        }

        _entries[page.Number] = new Entry(bytes, _snapshots);
        Count++;
        return page;
    }

    /// <param name="Bytes">The page.</param>
    /// <param name="SnapshotsBefore">How many snapshots were taken before the array was made. All later ones share it.</param>
    private readonly record struct Entry(Memory<byte> Bytes, long SnapshotsBefore);
}
