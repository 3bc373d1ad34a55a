namespace Flotilla.Data.Cache;

/// <summary>The records behind a cache. A call may block, so the cache's thread makes none. It throws if it can't read.</summary>
public interface IStoredRecords
{
    /// <summary>Finds a record. Its memory never changes.</summary>
    bool TryGet(ReadOnlySpan<byte> key, out Record record);

    /// <summary>Visits the records from a key up to another, or to the last for null, in order until the visitor returns false.</summary>
    void Visit<TVisitor>(ReadOnlySpan<byte> from, byte[]? end, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor;
}
