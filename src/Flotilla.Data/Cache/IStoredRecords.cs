namespace Flotilla.Data.Cache;

/// <summary>The on-disk records behind a cache. Calls may block, so the cache's thread makes none. A failed read throws.</summary>
public interface IStoredRecords
{
    /// <summary>Finds a record. Its memory never changes.</summary>
    bool TryGet(ReadOnlySpan<byte> key, out Record record);

    /// <summary>Visits the records from a key up to another, or to the last for null, in order until the visitor returns false.</summary>
    void Visit<TVisitor>(ReadOnlySpan<byte> from, byte[]? end, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor;
}
