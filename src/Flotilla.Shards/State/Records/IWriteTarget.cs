using Flotilla.Data;

namespace Flotilla.Shards.State.Records;

/// <summary>What a plain command reads and writes: the records themselves, or the undecided changes of its atomic batch.</summary>
internal interface IWriteTarget
{
    /// <summary>Finds a record that has not expired. A stored one that has is returned nevertheless, for its expiry time.</summary>
    bool TryFind(ReadOnlyMemory<byte> key, long nowMs, out Record record);

    /// <summary>Writes a record in place of one with this expiry time; 0 if there is none, or if it has none.</summary>
    void Put(in Record record, long oldExpiryMs);

    /// <summary>Removes a record that was just found.</summary>
    void Remove(ReadOnlyMemory<byte> key, in Record old);
}
