using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node.Network;

/// <summary>Interprets why a peer could not be reached.</summary>
internal static class DialFailures
{
    /// <summary>What a failed attempt to open a stream says of the process. Null if the attempt has timed out after the connect.</summary>
    public static Presence? PresenceAfter(Exception failure) => failure switch
    {
        NotYetException or RpcException { Status.FlotillaCode: NotYetException.Code } => Presence.Present,
        RpcException { Failure: RpcFailure.Refused } => Presence.Absent,
        RpcException { Failure: RpcFailure.TimedOut } or OperationCanceledException => null,
        _ => Presence.Doubtful,
    };
}
