using Flotilla.Raft;

namespace Flotilla.Node.Network;

/// <summary>The links to all known processes. Readers take no lock, because each change replaces the whole table. Thread-safe.</summary>
internal sealed class PeerLinks
{
    private readonly Lock _gate = new();
    private Dictionary<NodeId, PeerLink> _links = [];

    /// <summary>All links: an immutable snapshot.</summary>
    public Dictionary<NodeId, PeerLink>.ValueCollection All => Volatile.Read(ref _links).Values;

    /// <summary>The link to a peer, or null.</summary>
    public PeerLink? Find(NodeId peer) => !peer.IsNone && Volatile.Read(ref _links).TryGetValue(peer, out var link) ? link : null;

    /// <summary>The link to a peer, which is created if there is none.</summary>
    public PeerLink GetOrAdd(NodeId peer, bool isRouter)
    {
        lock (_gate)
        {
            if (!_links.TryGetValue(peer, out var link))
            {
                link = new PeerLink(peer, isRouter);
                Volatile.Write(ref _links, new Dictionary<NodeId, PeerLink>(_links) { [peer] = link });
            }

            return link;
        }
    }

    /// <summary>Removes the link to a process that will not return under the same name.</summary>
    public void Remove(PeerLink link)
    {
        lock (_gate)
        {
            var links = new Dictionary<NodeId, PeerLink>(_links);
            links.Remove(link.Peer);
            Volatile.Write(ref _links, links);
        }
    }
}
