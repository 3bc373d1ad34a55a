using Flotilla.Node.Replicas.Memory;

namespace Flotilla.Server.Requests;

/// <summary>What a listener accepts from clients, whatever the protocol. Immutable.</summary>
public record RequestLimits
{
    /// <summary>
    /// The default for <c>forward</c>. If false, a node that is not the leader answers <c>not_leader</c>. Default true.
    /// </summary>
    public bool ForwardDefault { get; init; } = true;

    /// <summary>Longest key in bytes, as the replicas enforce it. Default 4 KiB.</summary>
    public int MaxKeyBytes { get; init; } = 4 << 10;

    /// <summary>
    /// Longest value in bytes, as the replicas enforce it. A request is read only up to the length that such a value can need. Default
    /// 1 MiB.
    /// </summary>
    public int MaxValueBytes { get; init; } = 1 << 20;

    /// <summary>Requests under way before new ones are answered <c>overloaded</c>. Default 10,000.</summary>
    public int MaxInFlight { get; init; } = 10_000;

    /// <summary>
    /// The memory for long requests and answers, shared with the process's other listeners. Above it, requests are answered
    /// <c>overloaded</c>. Default 256 MiB.
    /// </summary>
    public RequestMemory Memory { get; init; } = new(256L << 20);

    /// <summary>Bytes of keys and values on one page of a listing; a page has at least one record. Default 1 MiB.</summary>
    public int MaxPageBytes { get; init; } = 1 << 20;
}
