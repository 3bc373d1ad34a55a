namespace Flotilla.Data;

/// <summary>An ordered set of keys derived from the records. The writer knows which keys exist, so no change waits for the disk.</summary>
public interface IKeyIndex : IRecordView
{
    /// <summary>Adds a key that is missing.</summary>
    void Add(ReadOnlySpan<byte> key);

    /// <summary>Deletes a key that is there.</summary>
    void Delete(ReadOnlySpan<byte> key);

    /// <summary>Drops all keys without visiting them. They must not be looked up again, because the disk may still have them.</summary>
    void Clear();
}
