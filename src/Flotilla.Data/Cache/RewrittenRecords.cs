using System.Runtime.CompilerServices;
using Flotilla.Data.Pages;
using Flotilla.Data.Tree;

namespace Flotilla.Data.Cache;

/// <summary>
/// A hash table of the records that a <see cref="RecordCache"/> changes in place, such as the pages of collections. The first rewrite of a
/// record after a checkpoint gets a <em>buffer</em> of its own in the change log. Later rewrites only overwrite that buffer, so they do not
/// lengthen the log. No rewrite of an existing record changes the cache's tree, whose copy therefore becomes <em>outdated</em>.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The buffer of a key in this table is the last change of that key. Any other change of the key must call <see cref="Forget"/>.
/// Otherwise a later rewrite would go into an earlier place of the log.</item>
/// <item>A buffer never changes once its log is closed (<see cref="Freeze"/>). Checkpoints, backups and snapshots for other replicas
/// read only closed logs, so they see one moment, on any thread. The next rewrite gets a new buffer.</item>
/// <item>Whenever a record is read or the log is closed, its buffer has only committed changes. A caller that edits a buffer
/// (<see cref="TryEdit"/>) commits or undoes its edits before that.</item>
/// <item>The tree alone decides which keys exist and which are known. But every value that is read from it must pass through this table.
/// An outdated record leaves the table only when the tree is brought up to date, or has evicted the record.</item>
/// <item>A record that is read from a buffer is a loan, like one from the tree. Overwriting a buffer ends all loans.</item>
/// </list>
/// </remarks>
/// <param name="tree">The cached records.</param>
/// <param name="pages">The memory of the tree, which keeps track of loans.</param>
internal sealed class RewrittenRecords(BTree tree, Arena pages)
{
    private const int WrittenBackPerCall = 256;

    private readonly BufferTable _buffers = new();

    // The key of each buffer that was added, oldest first. The first _frozenKeys of them were added before the last Freeze.
    private readonly Queue<ReadOnlyMemory<byte>> _addedKeys = new();
    private int _frozenKeys;
    private int _addedSinceWriteBack;

    // The number of calls of Freeze. Only the buffers of the present period may be overwritten.
    private int _period;

    private bool IsEmpty => _buffers.Count == 0;

    /// <summary>Adds the buffer of a key's last change, in place of an earlier buffer of that key.</summary>
    /// <param name="cell">The buffer.</param>
    /// <param name="draft">The record in the buffer.</param>
    /// <param name="valueBytes">The length of the value, below <see cref="Record.LongBytes"/>.</param>
    /// <param name="isTreeOutdated">False if the tree gets the change too.</param>
    public void Add(byte[] cell, in Cell.Draft draft, int valueBytes, bool isTreeOutdated)
    {
        pages.EndLoans();
        var keyBytes = checked((ushort)draft.Key.Length);
        var valueAt = checked((ushort)(draft.Length - valueBytes));
        _buffers.Set(new RecordBuffer(cell, keyBytes, valueAt, checked((ushort)valueBytes), _period, isTreeOutdated));
        _addedKeys.Enqueue(cell.AsMemory(0, keyBytes));
        _addedSinceWriteBack++;
    }

    /// <summary>Overwrites the buffer of a key. False if the key has none, or if its buffer is frozen or too small.</summary>
    /// <param name="draft">The new record.</param>
    /// <param name="value">Its value.</param>
    /// <param name="grownBytes">By how much the value has grown.</param>
    public bool TryOverwrite(in Cell.Draft draft, ReadOnlySpan<byte> value, out int grownBytes)
    {
        grownBytes = 0;
        ref var buffer = ref _buffers.Find(draft.Key);
        if (Unsafe.IsNullRef(ref buffer) || !IsWritable(in buffer))
        {
            return false;
        }

        // A value that is a loan of the buffer itself would be damaged for the caller, who may still use it.
        if (draft.Length > buffer.Cell.Length || value.Overlaps(buffer.Cell))
        {
            return false;
        }

        grownBytes = value.Length - buffer.ValueBytes;
        Overwrite(ref buffer, in draft, value.Length);
        return true;
    }

    /// <summary>Finds the current record of a key. False if the key is not in the table, so that the tree is up to date.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record)
    {
        ref var buffer = ref _buffers.Find(key);
        if (Unsafe.IsNullRef(ref buffer))
        {
            record = default;
            return false;
        }

        var cell = new Cell(buffer.Cell, key.Length);
        var bytes = pages.Lend(buffer.Cell);
        record = new Record(bytes[..key.Length], bytes[cell.ValueStart..cell.Length], cell.Version, cell.ExpiresAtMs);
        return true;
    }

    /// <summary>As <see cref="TryGet"/>, for a caller that searches the value.</summary>
    public bool TryGetValue(ReadOnlySpan<byte> key, out ReadOnlyMemory<byte> value)
    {
        ref var buffer = ref _buffers.Find(key);
        if (Unsafe.IsNullRef(ref buffer))
        {
            value = default;
            return false;
        }

        LoadIntoCpuCache(in buffer);
        value = pages.Lend(buffer.Cell.AsMemory(buffer.ValueAt, buffer.ValueBytes));
        return true;
    }

    /// <summary>Finds the buffer of a record without an expiry, to edit its value. False if it has none, or if that is frozen.</summary>
    public bool TryEdit(ReadOnlySpan<byte> key, out ValueBuffer value)
    {
        ref var buffer = ref _buffers.Find(key);
        if (Unsafe.IsNullRef(ref buffer) || !IsWritable(in buffer))
        {
            value = default;
            return false;
        }

        LoadIntoCpuCache(in buffer);
        value = new ValueBuffer(in buffer);
        return true;
    }

    /// <summary>Gives an edited value its new length and version.</summary>
    public void CommitEdits(in ValueBuffer edited, int valueBytes, in Version version)
    {
        var draft = new Cell.Draft(edited.Key, edited.Span[..valueBytes], version, expiresAtMs: 0);
        Overwrite(ref _buffers.Find(in edited), in draft, valueBytes);
    }

    /// <summary>
    /// Drops the buffer of a key whose record the caller then replaces or removes in the tree. Returns by how many bytes the record's
    /// current value is longer than the tree's.
    /// </summary>
    public int Forget(ReadOnlySpan<byte> key)
    {
        if (IsEmpty || !_buffers.Remove(key, out var buffer))
        {
            return 0;
        }

        return buffer.IsTreeOutdated && tree.TryGet(key, out var outdated) ? buffer.ValueBytes - outdated.Value.Length : 0;
    }

    /// <summary>Makes all buffers immutable. Call it when the change log is closed for a checkpoint.</summary>
    public void Freeze()
    {
        _period++;
        _frozenKeys = _addedKeys.Count;
    }

    /// <summary>
    /// Copies some frozen records into the tree, and drops their buffers, whose memory the checkpoint is about to free. Returns false if
    /// more are left: doing all at once would stall the thread.
    /// </summary>
    public bool WriteBack()
    {
        // This must be faster than the writes that add buffers, or the frozen buffers would pile up.
        var maxRecords = WrittenBackPerCall + (2 * _addedSinceWriteBack);
        _addedSinceWriteBack = 0;
        if (_frozenKeys == 0)
        {
            return true;
        }

        for (var left = Math.Min(_frozenKeys, maxRecords); left > 0; left--)
        {
            WriteBack(_addedKeys.Dequeue().Span);
            _frozenKeys--;
        }

        if (_addedKeys.Count == 0)
        {
            _addedKeys.TrimExcess();
            _buffers.TrimExcess();
        }

        return _frozenKeys == 0;
    }

    private bool IsWritable(in RecordBuffer buffer) => buffer.Period == _period;

    // A search reads one cache line after the other, and would wait for each. This requests all lines at once.
    private void LoadIntoCpuCache(in RecordBuffer buffer) => pages.LoadIntoCpuCache(buffer.Cell.AsSpan(buffer.ValueAt, buffer.ValueBytes));

    private void Overwrite(ref RecordBuffer buffer, in Cell.Draft draft, int valueBytes)
    {
        pages.EndLoans();
        draft.WriteAfterKey(buffer.Cell);
        buffer.ValueAt = (ushort)(draft.Length - valueBytes);
        buffer.ValueBytes = checked((ushort)valueBytes);
        buffer.IsTreeOutdated = true;
    }

    private void WriteBack(ReadOnlySpan<byte> key)
    {
        // The key may have been forgotten, or have got a new buffer.
        ref var found = ref _buffers.Find(key);
        if (Unsafe.IsNullRef(ref found) || found.Period == _period)
        {
            return;
        }

        _ = _buffers.Remove(key, out var buffer);
        if (buffer.IsTreeOutdated && tree.Contains(key))
        {
            var cell = new Cell(buffer.Cell, key.Length);
            tree.Put(key, buffer.Cell.AsSpan(cell.ValueStart..cell.Length), cell.Version, cell.ExpiresAtMs);
        }
    }

    /// <summary>Passes on the records of the tree, with the current record in place of each outdated one.</summary>
    internal struct Updating<TVisitor>(RewrittenRecords rewritten, TVisitor inner) : IRecordVisitor
        where TVisitor : struct, IRecordVisitor
    {
        public TVisitor Inner = inner;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs) =>
            !rewritten.IsEmpty && rewritten.TryGet(key, out var current)
                ? Inner.Visit(key, current.Value.Span, current.Version, current.ExpiresAtMs)
                : Inner.Visit(key, value, version, expiresAtMs);
    }
}
