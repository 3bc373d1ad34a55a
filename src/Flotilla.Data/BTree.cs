using Flotilla.Data.Pages;
using Flotilla.Data.Tree;

namespace Flotilla.Data;

/// <summary>
/// Records in memory, ordered by key: a B+tree whose nodes are packed pages (docs/internals/memory.md). The pages of a cache lie outside
/// the managed heap. Any other tree has them on the heap, and can take snapshots.
/// </summary>
/// <remarks>
/// One thread owns the tree. Snapshots are immutable, and any thread may read them once they are published safely, for example
/// through a channel or a lock. Results of <see cref="TryGet"/> and of visits of the tree itself are valid until its next change.
/// Changing the tree during its own visit throws <see cref="InvalidOperationException"/>.
/// </remarks>
public sealed class BTree : IRecordStore, IKeyIndex
{
    /// <summary>The longest key, in bytes. Options limit the keys of clients further.</summary>
    public const int MaxKeyBytes = 16 * 1024;

    private static readonly byte[] HighestKey = [.. Enumerable.Repeat(byte.MaxValue, MaxKeyBytes)];

    private readonly PageStore _pages;
    private readonly TreeLimits _limits;
    private readonly TreePath _path;
    private int _activeVisits;

    /// <summary>An empty tree on the heap.</summary>
    public BTree()
        : this(new HeapPages(), TreeLimits.Default)
    {
    }

    internal BTree(PageStore pages, TreeLimits limits)
    {
        _pages = pages;
        _limits = limits;
        _path = new TreePath(pages, limits);
    }

    /// <inheritdoc/>
    public long Count { get; private set; }

    /// <inheritdoc/>
    public long Bytes { get; private set; }

    internal PageId Root => _path.Root;

    internal TreeReader Reader => new(_pages, _path.Root);

    /// <inheritdoc/>
    /// <exception cref="ArgumentException">The key is longer than <see cref="MaxKeyBytes"/>.</exception>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        ThrowIfCannotPut(key);
        var valuePage = PageId.None;
        if (value.Length >= Record.LongBytes)
        {
            valuePage = _pages.Share(key, value.ToArray());
        }
        else if (value.Length > _limits.InlineValueBytes)
        {
            valuePage = _pages.Allocate(value.Length);
            value.CopyTo(_pages.Edit(valuePage));
        }

        PutCell(key, value, version, expiresAtMs, valuePage);
    }

    /// <inheritdoc/>
    /// <exception cref="ArgumentException">
    /// The key is longer than <see cref="MaxKeyBytes"/>, or the value shorter than <see cref="Record.LongBytes"/>.
    /// </exception>
    public void PutKept(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiresAtMs)
    {
        ThrowIfCannotPut(key);
        if (value.Length < Record.LongBytes)
        {
            throw new ArgumentException(
                $"A value of {value.Length} bytes is not kept as it is, only one of {Record.LongBytes} or more.", nameof(value));
        }

        PutCell(key, value.Span, version, expiresAtMs, _pages.Share(key, value));
    }

    /// <inheritdoc/>
    public bool Remove(ReadOnlySpan<byte> key)
    {
        ThrowIfVisitInProgress();
        if (Count == 0)
        {
            return false;
        }

        var index = _path.Descend(key).IndexOf(key, out var found);
        if (!found)
        {
            return false;
        }

        RemoveAt(EditLeaf(), index);
        _path.Rebalance();
        return true;
    }

    void IKeyIndex.Add(ReadOnlySpan<byte> key) => Put(key, [], Version.None, 0);

    void IKeyIndex.Delete(ReadOnlySpan<byte> key) => Remove(key);

    /// <summary>Removes all records, without visiting them.</summary>
    public void Clear()
    {
        ThrowIfVisitInProgress();
        _pages.Clear();
        _path.Root = PageId.None;
        Count = 0;
        Bytes = 0;
    }

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record) => Reader.TryGet(key, out record);

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => VisitPrefix(default, from, ref visitor);

    /// <inheritdoc/>
    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        _activeVisits++;
        try
        {
            Reader.Visit(prefix, from, ref visitor);
        }
        finally
        {
            _activeVisits--;
        }
    }

    /// <inheritdoc/>
    public IRecordView Snapshot() => new TreeSnapshot(new TreeReader(((HeapPages)_pages).Snapshot(), _path.Root), Count, Bytes);

    internal bool Contains(ReadOnlySpan<byte> key) => Reader.TryFind(key, out _, out _, out _);

    /// <summary>Marks a record, so that the next <see cref="Sweep"/> spares it. Returns false if there is none.</summary>
    internal bool MarkUsed(ReadOnlySpan<byte> key)
    {
        if (!Reader.TryFind(key, out _, out var leaf, out var index))
        {
            return false;
        }

        leaf.CellAt(index).Mark(isUsed: true); // Readers ignore the mark, so records that were handed out stay valid.
        return true;
    }

    /// <summary>The lowest key above all records.</summary>
    internal byte[] KeyAfterLast()
    {
        if (Count == 0)
        {
            return [];
        }

        var leaf = _path.Descend(HighestKey);
        return [.. leaf.Key(leaf.Count - 1), 0]; // Appending a zero byte gives the next possible key.
    }

    /// <summary>Evicts the first records of a range, from one leaf at most. Returns the range that the sweep covered.</summary>
    /// <param name="range">The range.</param>
    /// <param name="maxBytes">The sweep stops once it has removed this many bytes of records.</param>
    /// <param name="sparesUsed">Whether marked records are kept and only lose their mark.</param>
    internal KeyRange Sweep(KeyRange range, int maxBytes, bool sparesUsed)
    {
        ThrowIfVisitInProgress();
        if (Count == 0)
        {
            return range;
        }

        var index = _path.Descend(range.From).IndexOf(range.From, out _);
        var leaf = EditLeaf();
        var bytesBefore = Bytes;
        while (index < leaf.Count && range.Reaches(leaf.Key(index)))
        {
            var removedBytes = bytesBefore - Bytes;
            if (removedBytes >= maxBytes)
            {
                break;
            }

            if (sparesUsed && leaf.CellAt(index).IsUsed)
            {
                leaf.CellAt(index).Mark(isUsed: false);
                index++;
            }
            else
            {
                RemoveAt(leaf, index);
            }
        }

        var firstUnsweptKey = index < leaf.Count ? leaf.Key(index).ToArray() : _path.EndOfLeaf();
        _path.Rebalance();
        return range.Before(firstUnsweptKey);
    }

    /// <summary>Checks and measures the whole structure, for tests. Throws if anything is wrong.</summary>
    internal TreeShape Validate()
    {
        var shape = new TreeShape(_pages, _path.Root, _limits);
        return shape.Records == Count && shape.RecordBytes == Bytes
            ? shape
            : throw new InvalidOperationException($"{shape.Records} records of {shape.RecordBytes} bytes, counted as {Count} of {Bytes}.");
    }

    // The leaf that the last _path.Descend has reached, opened for changes.
    private Node EditLeaf() => new(_pages.Edit(_path.Leaf));

    // A cell is a record as a leaf stores it. `valuePage` is the page of a value that is too long for the leaf, and otherwise None.
    private void PutCell(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs, PageId valuePage)
    {
        var leaf = _path.Descend(key);
        var index = leaf.IndexOf(key, out var found);

        // Copy input that is in the leaf itself, because the change could overwrite it.
        key = leaf.Overlaps(key) ? key.ToArray() : key;
        value = leaf.Overlaps(value) ? value.ToArray() : value;
        var draft = new Cell.Draft(key, value, version, expiresAtMs, valuePage);
        Bytes += key.Length + value.Length;
        if (found)
        {
            ReplaceAt(EditLeaf(), index, draft);
        }
        else
        {
            Count++;
            _path.Insert(index, draft);
            _path.Rebalance();
        }
    }

    private void ReplaceAt(Node leaf, int index, Cell.Draft draft)
    {
        var old = leaf.CellAt(index);
        var oldValue = old.Page;
        Bytes -= old.Key.Length + old.ValueIn(_pages).Length;
        draft = draft with { IsUsed = old.IsUsed };
        if (draft.Length <= old.Length)
        {
            leaf.Overwrite(index, old.Length, draft);
        }
        else
        {
            leaf.RemoveAt(index);
            _path.Insert(index, draft);
        }

        FreeValue(oldValue); // Free the old value last, because the new value may be a slice of it.
        if (draft.Length != old.Length)
        {
            _path.Rebalance();
        }
    }

    private void RemoveAt(Node leaf, int index)
    {
        var cell = leaf.CellAt(index);
        Count--;
        Bytes -= cell.Key.Length + cell.ValueIn(_pages).Length;
        FreeValue(cell.Page);
        leaf.RemoveAt(index);
    }

    private void FreeValue(PageId valuePage)
    {
        if (valuePage != PageId.None)
        {
            _pages.Free(valuePage);
        }
    }

    private void ThrowIfCannotPut(ReadOnlySpan<byte> key)
    {
        ThrowIfVisitInProgress();
        if (key.Length > MaxKeyBytes)
        {
            throw new ArgumentException($"A key of {key.Length} bytes is over the tree's limit of {MaxKeyBytes}.", nameof(key));
        }
    }

    private void ThrowIfVisitInProgress()
    {
        if (_activeVisits != 0)
        {
            throw new InvalidOperationException(
                "The live store was changed during a visit of it: visit a snapshot, or gather the changes and make them afterwards.");
        }
    }
}
