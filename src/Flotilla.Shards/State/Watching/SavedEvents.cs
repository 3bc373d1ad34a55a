namespace Flotilla.Shards.State.Watching;

/// <summary>A segment of an <see cref="EventLog"/>. Checkpoints contain it, so its encoding is a format.</summary>
internal sealed record SavedEvents(EventPosition Before, ReadOnlyMemory<byte> Segment, ReadOnlyMemory<byte> LongValue)
{
    /// <summary>Identifies the segment without keeping it in memory.</summary>
    public object Token { get; init; } = new();
}
