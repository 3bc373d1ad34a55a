namespace Flotilla.Shards.State.Records;

/// <summary>Follows the changes of a shard's records.</summary>
internal interface IKeyListener
{
    /// <summary>Called when a record is written or removed.</summary>
    void Note(ReadOnlySpan<byte> key);
}
