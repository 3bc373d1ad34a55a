using System.Text;
using Flotilla.Contracts;
using Flotilla.Node;

namespace Flotilla.Server.Redis;

/// <summary>Chooses the node that clients of Redis Sentinel are told as their master, and announces a change.</summary>
/// <remarks>
/// <list type="number">
/// <item>The master is the first node by name that answers, so nodes agree without a vote. If they don't, no harm is done: any node can
/// carry out any command.</item>
/// <item>A node that is cut off names no master, so its clients ask the next Sentinel.</item>
/// <item>Some libraries ask again only when their connection ends. So a node that can't serve closes those of its clients.</item>
/// </list>
/// </remarks>
/// <param name="port">The listener for Sentinel's commands.</param>
/// <param name="data">The listener of this node for all others.</param>
internal sealed class Sentinel(RedisServer port, RedisServer data)
{
    /// <summary>The name under which clients ask for the master.</summary>
    public const string Service = "flotilla";

    private const int LookMs = 100;

    private volatile NodeView? _master;
    private HostPort? _announced;
    private bool _couldServe;

    /// <summary>The master's address; null while this node can't tell. Any thread.</summary>
    public HostPort? Master => _master?.Resp is { } address ? HostPort.Parse(address) : null;

    /// <summary>A host as Sentinel writes it, which is without the brackets of IPv6.</summary>
    public static string HostOf(HostPort address) => address.Host.Trim('[', ']');

    /// <summary>Follows the cluster until the listener stops.</summary>
    public async Task FollowAsync()
    {
        while (!data.IsStopping)
        {
            Look();
            await Machine.Current.Delay(LookMs);
        }
    }

    private static bool ReachesShard(ClusterView view)
    {
        var alive = view.Nodes.Where(static node => node.Alive).Select(static node => node.Node).ToHashSet();
        return view.Shards.Any(shard => shard.Mode == "async" || shard.Voters.Count(alive.Contains) > shard.Voters.Count / 2);
    }

    private void Look()
    {
        var view = data.Served.Gateway.View;
        var canServe = data.Served.Probes is not { CanServe: false };
        _master = canServe && ReachesShard(view)
            ? view.Nodes.Where(static node => node is { Alive: true, Resp: not null }).MinBy(static node => node.Node)
            : null;
        if (Master is { } master && _announced is { } before && master != before)
        {
            var text = Encoding.UTF8.GetBytes($"{Service} {HostOf(before)} {before.Port} {HostOf(master)} {master.Port}");
            _ = port.Subscribers.Take(new ChannelMessage("+switch-master"u8.ToArray(), text), ISubscribers.Released);
        }

        _announced = Master ?? _announced;
        if (_couldServe && !canServe)
        {
            foreach (var client in data.Clients.Values.Where(static client => !client.Ends.IsCluster))
            {
                client.AbortAfterPop();
            }
        }

        _couldServe = canServe;
    }
}
