using Flotilla.Node.Network;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Cluster;

/// <summary>Sends gossip messages on the connections (streams) to other processes.</summary>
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

    /// <summary>
    /// Sends a message to its receivers. With <paramref name="toAll"/> it goes to all open streams instead, also to routers and to nodes
    /// that gossip does not know yet.
    /// </summary>
    public static void SendGossip(this PeerTransport network, GossipSend send, bool toAll)
    {
        var encoded = GossipCodec.EncodeAll(send.Message);
        foreach (var link in network.Links)
        {
            if (link.Session is { } session && (toAll || send.To.Contains(link.Peer.Value, StringComparer.Ordinal)))
            {
                NodeMetrics.GossipBytes.Add(encoded.Sum(static bytes => bytes.Length));
                encoded.ForEach(bytes => session.SendGossip(bytes));
            }
        }
    }
}
