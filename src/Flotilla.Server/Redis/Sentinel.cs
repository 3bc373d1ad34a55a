using System.Text;
using Flotilla.Contracts;
using Flotilla.Node;

namespace Flotilla.Server.Redis;

/// <summary>Chooses the node that clients of Redis Sentinel are told as their master, and announces a change.</summary>
/// <remarks>
/// <list type="number">
/// <item>The master is the first node of a fixed order that answers, so nodes agree without a vote. If they don't, no harm is done: any
/// node can carry out any command.</item>
/// <item>The order begins with the second node by name. Libraries rely on the first Sentinel of their list, and a frozen one would not
/// tell them that it has a successor.</item>
/// <item>A node that is cut off from the clients' shards names no master, so they ask the next Sentinel.</item>
/// <item>Some libraries ask again only when their connection ends. So such a node soon closes those of its clients.</item>
/// </list>
/// </remarks>
/// <param name="port">The listener for Sentinel's commands.</param>
/// <param name="data">The listener of this node for all others.</param>
internal sealed class Sentinel(RedisServer port, RedisServer data)
{
    /// <summary>The name under which clients ask for the master.</summary>
    public const string Service = "flotilla";

    private const int LookMs = 100;
    private const int ClosesAfterMs = 3000;

    private volatile NodeView? _master;
    private HostPort? _announced;
    private long _cutOffMs = ClosesAfterMs; // A node that has just started has no clients to send away.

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

    // Clients need the shard of database 0. If that is sharded, half of the shards will do: the others may be down for all nodes.
    private bool ReachesShards(ClusterView view)
    {
        var alive = view.Nodes.Where(static node => node.Alive).Select(static node => node.Node).ToHashSet();
        var slot = data.Options.Database?.Slot.Value;
        var needed = view.Shards.Where(shard => shard.Ranges.Any(range => slot is null || (range.First <= slot && slot <= range.Last)));
        return needed.Average(shard => (double?)(IsReached(shard) ? 1 : 0)) >= 0.5;

        bool IsReached(ShardView shard) => shard.Voters.Count(alive.Contains) > (shard.Mode == "async" ? 0 : shard.Voters.Count / 2);
    }

    private void Look()
    {
        var view = data.Served.Gateway.View;
        var serves = data.Served.Probes is not { CanServe: false } && ReachesShards(view);
        var nodes = view.Nodes.Where(static node => node.Resp is not null).OrderBy(static node => node.Node).ToList();
        _master = serves ? nodes.Skip(1).Concat(nodes.Take(1)).FirstOrDefault(static node => node.Alive) : null;
        if (Master is { } master && _announced is { } before && master != before)
        {
            var text = Encoding.UTF8.GetBytes($"{Service} {HostOf(before)} {before.Port} {HostOf(master)} {master.Port}");
            _ = port.Subscribers.Take(new ChannelMessage("+switch-master"u8.ToArray(), text), ISubscribers.Released);
        }

        _announced = Master ?? _announced;
        _cutOffMs = serves ? 0 : _cutOffMs + LookMs;
        if (_cutOffMs == ClosesAfterMs)
        {
            foreach (var client in data.Clients.Values.Where(static client => !client.Ends.IsCluster))
            {
                client.AbortAfterPop();
            }
        }
    }
}
