using Flotilla.Node.Network;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Cluster;

/// <summary>Puts gossip on a stream.</summary>
internal static class GossipSending
{
    /// <summary>Sends all messages of an output to one peer.</summary>
    public static void Send(this PeerSession session, GossipOutput output)
    {
        foreach (var send in output.Sends)
        {
            session.SendGossip(GossipCodec.Encode(send.Message));
        }
    }
}
