namespace Flotilla.Shards.Hosting;

/// <summary>Identifies a request of the node to a replica. The node chooses the numbers, which are unique per replica.</summary>
public readonly record struct RequestId(ulong Value);
