using Flotilla.Data;

namespace Flotilla.Shards.State.Records;

/// <summary>What a plain command reads and writes: the records themselves, or the undecided changes of its atomic batch.</summary>
internal interface IWriteTarget
{
    /// <summary>Finds a live record. For an expired one it returns false, but still sets <c>record</c>, for its expiry time.</summary>
    bool TryFind(ReadOnlyMemory<byte> key, long nowMs, out Record record);

    /// <summary>
    /// Writes a record. <c>oldExpiryMs</c> is the expiry time of the replaced record; 0 if there is no record or no expiry.
    /// </summary>
    void Put(in Record record, long oldExpiryMs);

    /// <summary>Removes a record that was just found.</summary>
    void Remove(ReadOnlyMemory<byte> key, in Record old);
}
