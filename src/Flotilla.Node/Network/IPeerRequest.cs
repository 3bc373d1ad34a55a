using Flotilla.Primitives;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>A request that one process sends to another with <see cref="PeerCalls"/>.</summary>
/// <typeparam name="TReply">The reply to the request.</typeparam>
internal interface IPeerRequest<out TReply>
    where TReply : class
{
    /// <summary>
    /// The format level that the receiver must support. An earlier release does not know the request, and would close its stream.
    /// </summary>
    int Level => FormatLevel.Oldest;

    /// <summary>Converts the request to its message on the wire.</summary>
    CallRequest Encode(ShardId shard, int timeoutMs);

    /// <summary>Reads the reply. Returns null if the receiver could not serve the request, as when it does not know the shard.</summary>
    TReply? DecodeReply(in CallReply reply);
}
