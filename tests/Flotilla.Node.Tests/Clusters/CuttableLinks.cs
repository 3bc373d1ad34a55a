using System.Net;
using Flotilla.Raft;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>Forwards the connections between each two nodes of a cluster, and cuts or mends single links.</summary>
internal sealed class CuttableLinks : IAsyncDisposable
{
    private readonly Lock _gate = new();
    private readonly Dictionary<(NodeId From, NodeId To), CuttingProxy> _proxies = [];
    private readonly HashSet<(NodeId From, NodeId To)> _cut = [];
    private (NodeId Node, Task Thawed) _frozen = (default, Task.CompletedTask);

    /// <summary>Makes a node connect to the others through these links.</summary>
    public NodeOptions Through(NodeOptions options) => options with { Way = (peer, address) => Way(options.NodeId, peer, address) };

    /// <summary>Cuts the link between two nodes, in both directions.</summary>
    public void Cut(NodeId one, NodeId other) => Set(one, other, isCut: true);

    /// <summary>Lets two nodes connect again.</summary>
    public void Mend(NodeId one, NodeId other) => Set(one, other, isCut: false);

    /// <summary>Holds back all that a node sends and receives, until <paramref name="thawed"/> completes.</summary>
    public void Freeze(NodeId node, Task thawed)
    {
        lock (_gate)
        {
            _frozen = (node, thawed);
            foreach (var (_, proxy) in _proxies.Where(link => link.Key.From == node || link.Key.To == node))
            {
                proxy.Thawed = thawed;
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var proxy in _proxies.Values)
        {
            await proxy.DisposeAsync();
        }
    }

    private string Way(NodeId from, NodeId to, string address)
    {
        lock (_gate)
        {
            if (!_proxies.TryGetValue((from, to), out var proxy))
            {
                _proxies.Add((from, to), proxy = new CuttingProxy(IPEndPoint.Parse(address)) { IsClosed = _cut.Contains((from, to)) });
                proxy.Thawed = from == _frozen.Node || to == _frozen.Node ? _frozen.Thawed : Task.CompletedTask;
            }

            return proxy.Address;
        }
    }

    private void Set(NodeId one, NodeId other, bool isCut)
    {
        lock (_gate)
        {
            foreach (var link in new[] { (one, other), (other, one) })
            {
                if (isCut)
                {
                    _cut.Add(link);
                }
                else
                {
                    _cut.Remove(link);
                }

                if (_proxies.TryGetValue(link, out var proxy))
                {
                    proxy.IsClosed = isCut;
                    if (isCut)
                    {
                        proxy.Cut();
                    }
                }
            }
        }
    }
}
