using System.Security.Cryptography;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Server.Redis.Masters;

/// <summary>A node with a cluster port, as Redis Cluster clients see it.</summary>
/// <param name="Id">40 hexadecimal digits, which stay the same as long as the node keeps its name.</param>
/// <param name="Address">The node's cluster port.</param>
/// <param name="IsSelf">True for this node.</param>
/// <param name="IsAlive">True if the node responds to this node.</param>
internal sealed record Master(string Id, HostPort Address, bool IsSelf, bool IsAlive)
{
    /// <summary>The master's slot ranges, in order.</summary>
    public List<(int First, int Last)> Ranges { get; } = [];
}

/// <summary>
/// Assigns each slot a master, as Redis Cluster does. The map only spreads the clients: any node can run any command, so a map that is
/// stale or differs from another node's does no harm. Immutable.
/// </summary>
/// <remarks>
/// Each shard ranks the nodes: its preferred leader, its other voters, then all others. The first node that responds is the master, so the
/// map stays the same while leaders move. All nodes use the same ranking, and a node redirects a client only to a node ranked before
/// itself, so redirects never form a loop.
/// </remarks>
internal sealed class MasterMap
{
    private const ushort NoMaster = ushort.MaxValue;

    // Indexes into All. An array of references would be a large object, which only a full garbage collection frees.
    private readonly ushort[] _bySlot = new ushort[Slot.Count];

    /// <summary>Makes the map of a node that has a cluster port.</summary>
    public MasterMap(ClusterStatus status)
    {
        var masters = status.Nodes.Where(static node => node.RespCluster is not null).ToDictionary(
            static node => node.Node,
            node => new Master(IdOf(status, node.Node), HostPort.Parse(node.RespCluster!), node.Node == status.Node, node.Alive));
        Master[] all = [.. masters.OrderBy(static pair => pair.Key).Select(static pair => pair.Value)];
        All = all;
        Self = masters[status.Node];
        Array.Fill(_bySlot, NoMaster);
        var alive = status.Nodes.Where(static node => node.Alive).Select(static node => node.Node).ToHashSet();
        foreach (var shard in status.Shards)
        {
            var voters = shard.Voters.Order().ToArray();
            var preferred = Math.Max(0, Array.IndexOf(voters, shard.Preferred));
            var votersFromPreferred = voters[preferred..].Concat(voters[..preferred]);
            var ranking = votersFromPreferred.Select(masters.GetValueOrDefault).OfType<Master>().Concat(All);

            // If the shard seems to be down, this node may be the partitioned one. It then names the first of the ranking even if that node
            // does not respond. Otherwise it would claim all slots, and the clients that ask it would stay with it.
            var isShardUp = !shard.Leader.IsNone || voters.Count(alive.Contains) > voters.Length / 2;
            var master = (ushort)Array.IndexOf(all, ranking.First(candidate => candidate.IsAlive || !isShardUp));
            foreach (var (first, last) in shard.Ranges)
            {
                _bySlot.AsSpan(first..(last + 1)).Fill(master);
                SlotsDown += isShardUp ? 0 : last - first + 1;
            }
        }

        CollectRanges(all);
        Own = SlotSet.Where(slot => Of(slot).IsSelf);
    }

    /// <summary>All masters, also those without slots.</summary>
    public IReadOnlyList<Master> All { get; }

    /// <summary>This node.</summary>
    public Master Self { get; }

    /// <summary>The slots of this node.</summary>
    public SlotSet Own { get; }

    /// <summary>How many slots belong to shards of which this node knows no leader and no majority.</summary>
    public int SlotsDown { get; }

    /// <summary>The master of a slot.</summary>
    public Master Of(Slot slot) => All[_bySlot[slot.Value]];

    /// <summary>A node's id in the format of Redis: 40 hexadecimal digits.</summary>
    public static string IdOf(ClusterStatus status, NodeId node) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes($"{status.ClusterId:x16} {node}")))[..40];

    // Fills the ranges of each master. Clients refuse a map with gaps, but a slot may have no known owner while it moves. Such a slot joins
    // the range before it, or goes to this node if there is none.
    private void CollectRanges(Master[] all)
    {
        var first = 0;
        while (first < Slot.Count)
        {
            var master = _bySlot[first] == NoMaster ? (ushort)Array.IndexOf(all, Self) : _bySlot[first];
            var end = first + 1;
            while (end < Slot.Count && (_bySlot[end] == master || _bySlot[end] == NoMaster))
            {
                end++;
            }

            _bySlot.AsSpan(first..end).Fill(master);
            all[master].Ranges.Add((first, end - 1));
            first = end;
        }
    }
}

/// <summary>
/// Caches the <see cref="MasterMap"/> of this node, because building a map for each command would be too slow. Thread-safe.
/// </summary>
internal sealed class KnownMasters
{
    /// <summary>The maximum age of a map that is sent to clients.</summary>
    public const int FreshMs = 20;

    /// <summary>The maximum age of a map that lets a command run on this node, which is always safe.</summary>
    public const int UsableMs = 500;

    private volatile CachedMap? _last;

    /// <summary>Returns the cached map, or builds a new one if the cached map is older than the given age.</summary>
    public MasterMap Get(IGateway gateway, int maxAgeMs)
    {
        if (_last is not { } last || Machine.Current.NowMs - last.AtMs > maxAgeMs)
        {
            last = new CachedMap(new MasterMap(gateway.Status), Machine.Current.NowMs);
            _last = last;
        }

        return last.Map;
    }

    private sealed record CachedMap(MasterMap Map, long AtMs);
}
