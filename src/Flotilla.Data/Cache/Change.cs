namespace Flotilla.Data.Cache;

/// <summary>A put or a removal of a record. Its memory stays as it is while it is the last change of its key.</summary>
/// <param name="Record">The record of a put. That of a removal has only its key.</param>
/// <param name="IsRemoval">Whether the record is gone.</param>
public readonly record struct Change(Record Record, bool IsRemoval)
{
    /// <summary>The key.</summary>
    public ReadOnlySpan<byte> Key => Record.Key.Span;

    /// <summary>Makes the same change in a tree. A long value is shared.</summary>
    internal void ApplyTo(BTree tree)
    {
        if (IsRemoval)
        {
            tree.Remove(Key);
        }
        else
        {
            tree.Put(Record);
        }
    }
}
