namespace Flotilla.Shards.State.Watching;

/// <summary>Keeps the values that a burst of writes pushes out of an <see cref="EventLog"/> before the watches have read them.</summary>
public interface IValueRescuer
{
    /// <summary>How far a log may exceed its limit to keep the events of one large entry. 0 while nobody watches.</summary>
    long MaxLargeEntryBytes { get; }

    /// <summary>
    /// The log is about to drop the value of a recent put. A value below <see cref="Data.Record.LongBytes"/> and the key are valid only
    /// during this call. Must not block.
    /// </summary>
    void Offer(in ShardEvent put);

    /// <summary>Finds the value of a put that was offered, if it was kept. Any thread.</summary>
    bool TryFind(in ShardEvent put, out ReadOnlyMemory<byte> value);
}
