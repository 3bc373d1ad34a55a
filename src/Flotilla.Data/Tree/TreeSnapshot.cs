namespace Flotilla.Data.Tree;

/// <summary>An immutable state of the tree. Any thread may read it, also while the tree is written.</summary>
internal sealed class TreeSnapshot(TreeReader reader, long count, long bytes) : IRecordView
{
    /// <inheritdoc/>
    public long Count { get; } = count;

    /// <inheritdoc/>
    public long Bytes { get; } = bytes;

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record) => reader.TryGet(key, out record);

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => reader.Visit(default, from, ref visitor);

    /// <inheritdoc/>
    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => reader.Visit(prefix, from, ref visitor);
}
