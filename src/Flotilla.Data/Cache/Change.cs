namespace Flotilla.Data.Cache;

/// <summary>A put or a removal of a record. Its memory stays unchanged while it is the last change of its key.</summary>
/// <param name="Record">The record that was put. For a removal, only the key is set.</param>
/// <param name="IsRemoval">Whether the record was removed.</param>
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
