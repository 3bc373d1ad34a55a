namespace Flotilla.Shards.Hosting;

/// <summary>A script's request for the number of subscribers, on all nodes, that a message on a channel would reach.</summary>
public sealed class SubscriberCount(ReadOnlyMemory<byte> channel)
{
    /// <summary>The channel.</summary>
    public ReadOnlyMemory<byte> Channel => channel;

    /// <summary>The answer; null until the node has reported it.</summary>
    internal int? Answer { get; set; }
}
