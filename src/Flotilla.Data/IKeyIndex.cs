namespace Flotilla.Data;

/// <summary>Ordered keys that follow from the records. Its writer knows which keys it has, so no change waits for the disk.</summary>
public interface IKeyIndex : IRecordView
{
    /// <summary>Adds a key that is missing.</summary>
    void Add(ReadOnlySpan<byte> key);

    /// <summary>Deletes a key that is there.</summary>
    void Delete(ReadOnlySpan<byte> key);

    /// <summary>Gives up all keys, without visiting them. Nobody may look for them again, since a disk may still have them.</summary>
    void Clear();
}
