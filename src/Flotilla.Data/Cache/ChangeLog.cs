using System.Runtime.InteropServices;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// The changes between two checkpoints, in their order. They get an index only when an answer from the disk needs it, so a put to a
/// whole cache just appends. Once there is a <see cref="Next"/>, any thread may read <see cref="Changes"/>.
/// </summary>
internal sealed class ChangeLog
{
    private const int PageBytes = 64 << 10;
    private const int BytesBesideCell = 80; // in the list and the index

    private readonly List<Change> _changes = [];
    private readonly BTree _index = new(); // The counter of a key's version is the number of its last change.
    private readonly Dictionary<ReadOnlyMemory<byte>, int> _outside = new(SameBytes.Instance); // The same, for values outside the pages.
    private int _indexed;
    private byte[] _page = [];
    private int _used;

    public IReadOnlyList<Change> Changes => _changes;

    /// <summary>Its approximate memory.</summary>
    public long Bytes { get; private set; }

    /// <summary>The later changes; null while this log takes them.</summary>
    public ChangeLog? Next { get; set; }

    public Change Add(in Cell.Draft draft, bool isRemoval)
    {
        if (draft.Length > _page.Length - _used)
        {
            (_page, _used) = (new byte[Math.Max(draft.Length, Math.Min(2 * _page.Length, PageBytes))], 0);
        }

        _changes.Add(new Change(_page, _used, in draft, isRemoval));
        if (draft.IsOutside)
        {
            // A short command may rewrite a long value, again and again.
            ref var last = ref CollectionsMarshal.GetValueRefOrAddDefault(_outside, _page.AsMemory(_used, draft.Key.Length), out var had);
            Bytes -= had ? _changes[last].DropValue() : 0;
            last = _changes.Count - 1;
        }

        _used += draft.Length;
        Bytes += draft.Length + BytesBesideCell + (draft.IsOutside ? draft.Value.Length : 0);
        return _changes[^1];
    }

    /// <summary>Repeats the last change of each key of a range in a tree.</summary>
    public void Replay(KeyRange range, BTree tree)
    {
        for (; _indexed < _changes.Count; _indexed++)
        {
            _index.Put(_changes[_indexed].Key, [], new Version(0, 0, (ulong)_indexed, 0), 0);
        }

        var replayer = new Replayer(_changes, tree);
        range.Visit(_index, ref replayer);
    }

    private readonly struct Replayer(List<Change> changes, BTree tree) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            changes[(int)version.Counter].ApplyTo(tree);
            return true;
        }
    }
}
