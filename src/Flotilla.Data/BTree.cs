using Flotilla.Data.Tree;

namespace Flotilla.Data;

/// <summary>
/// Records in memory, ordered by key: a copy-on-write B+tree whose leaves are packed pages (docs/internals/storage.md). A snapshot takes
/// O(1) and causes no pause. It ends the current edit. Later changes copy each node of an earlier edit once, and change nodes of
/// the current edit in place.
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

    private readonly TreeWriter _writer;
    private int _visits;

    /// <summary>An empty tree.</summary>
    public BTree()
        : this(TreeLimits.Default)
    {
    }

    internal BTree(TreeLimits limits) => _writer = new TreeWriter(limits, Leaf.Empty(TreeWriter.FirstEdit));

    /// <inheritdoc/>
    public long Count { get; private set; }

    /// <inheritdoc/>
    public long Bytes { get; private set; }

    /// <inheritdoc/>
    /// <exception cref="ArgumentException">The key is longer than <see cref="MaxKeyBytes"/>.</exception>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        ThrowIfInvalid(key);
        CountPut(_writer.Put(key, value, version, expiresAtMs, out var oldValueLength), key.Length, value.Length, oldValueLength);
    }

    /// <inheritdoc/>
    /// <exception cref="ArgumentException">
    /// The key is longer than <see cref="MaxKeyBytes"/>, or the value shorter than <see cref="Record.LongBytes"/>.
    /// </exception>
    public void PutKept(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiresAtMs)
    {
        ThrowIfInvalid(key);
        if (value.Length < Record.LongBytes)
        {
            throw new ArgumentException(
                $"A value of {value.Length} bytes is not kept as it is, only one of {Record.LongBytes} or more.", nameof(value));
        }

        CountPut(_writer.PutKept(key, value, version, expiresAtMs, out var oldValueLength), key.Length, value.Length, oldValueLength);
    }

    /// <inheritdoc/>
    public bool Remove(ReadOnlySpan<byte> key)
    {
        ThrowIfVisited();
        var keyLength = key.Length;
        if (!_writer.Remove(key, out var valueLength))
        {
            return false;
        }

        Count--;
        Bytes -= keyLength + valueLength;
        return true;
    }

    void IKeyIndex.Add(ReadOnlySpan<byte> key) => Put(key, [], Version.None, 0);

    void IKeyIndex.Delete(ReadOnlySpan<byte> key) => Remove(key);

    /// <summary>Removes all records, in O(1).</summary>
    public void Clear()
    {
        ThrowIfVisited();
        _writer.Clear();
        (Count, Bytes) = (0, 0);
    }

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record) => TreeReader.TryGet(_writer.Root, key, out record);

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => VisitPrefix(default, from, ref visitor);

    /// <inheritdoc/>
    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        _visits++;
        try
        {
            TreeReader.Visit(_writer.Root, prefix, from, ref visitor);
        }
        finally
        {
            _visits--;
        }
    }

    /// <inheritdoc/>
    public IRecordView Snapshot()
    {
        _writer.BeginEdit();
        return new TreeSnapshot(_writer.Root, Count, Bytes);
    }

    /// <summary>As <see cref="PutKept"/>, also for a shorter value that is a whole array.</summary>
    internal void PutOutside(in Record record)
    {
        ThrowIfInvalid(record.Key.Span);
        var replaced = _writer.PutKept(record.Key.Span, record.Value, record.Version, record.ExpiresAtMs, out var oldValueLength);
        CountPut(replaced, record.Key.Length, record.Value.Length, oldValueLength);
    }

    /// <summary>Checks and measures the whole structure, for tests. Throws if anything is wrong.</summary>
    internal TreeShape Validate()
    {
        var shape = TreeShape.Of(_writer.Root, _writer.Limits);
        return shape.Records == Count && shape.RecordBytes == Bytes
            ? shape
            : throw new InvalidOperationException($"{shape.Records} records of {shape.RecordBytes} bytes, counted as {Count} of {Bytes}.");
    }

    private void CountPut(bool replaced, int keyLength, int valueLength, int oldValueLength)
    {
        Count += replaced ? 0 : 1;
        Bytes += valueLength + (replaced ? -oldValueLength : keyLength);
    }

    private void ThrowIfInvalid(ReadOnlySpan<byte> key)
    {
        ThrowIfVisited();
        if (key.Length > MaxKeyBytes)
        {
            throw new ArgumentException($"A key of {key.Length} bytes is over the tree's limit of {MaxKeyBytes}.", nameof(key));
        }
    }

    private void ThrowIfVisited()
    {
        if (_visits != 0)
        {
            throw new InvalidOperationException(
                "The live store was changed during a visit of it: visit a snapshot, or gather the changes and make them afterwards.");
        }
    }
}
