using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>Interprets why a peer could not be reached.</summary>
internal static class DialFailures
{
    /// <summary>
    /// What a failed attempt to connect shows about the peer's process. Null if it shows nothing new: the port accepted the connection,
    /// but the handshake timed out.
    /// </summary>
    public static Presence? PresenceAfter(Exception failure) => failure switch
    {
        NotYetException or RpcException { Status.FlotillaCode: NotYetException.Code } => Presence.Present,
        RpcException { Failure: RpcFailure.Refused } => Presence.Absent,
        RpcException { Failure: RpcFailure.TimedOut } or OperationCanceledException => null,
        _ => Presence.Doubtful,
    };
}
