using System.Collections.Immutable;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>
/// The address of the leader of each slot's shard, from <c>/config</c> and from leader hints. It may be out of date, which does
/// no harm: a node that does not lead says so. Immutable.
/// </summary>
internal sealed class RoutingTable
{
    private readonly int[] _shardOfSlot;
    private readonly ImmutableDictionary<int, (HostPort Leader, ulong Term)> _leaders;
    private readonly ImmutableDictionary<int, HostPort> _hints; // by slot

    private RoutingTable(
        int[] shardOfSlot,
        ImmutableDictionary<int, (HostPort Leader, ulong Term)> leaders,
        ImmutableDictionary<int, HostPort> hints,
        ImmutableArray<HostPort> nodes)
    {
        _shardOfSlot = shardOfSlot;
        _leaders = leaders;
        _hints = hints;
        Nodes = nodes;
    }

    /// <summary>A table without any entries.</summary>
    public static RoutingTable Empty { get; } =
        new([], ImmutableDictionary<int, (HostPort, ulong)>.Empty, ImmutableDictionary<int, HostPort>.Empty, []);

    /// <summary>The HTTP addresses of all known nodes.</summary>
    public ImmutableArray<HostPort> Nodes { get; }

    /// <summary>The table has no entries.</summary>
    public bool IsEmpty => _shardOfSlot.Length == 0;

    /// <summary>The shard of a slot; 0 if unknown.</summary>
    public int ShardOf(int slot) => _shardOfSlot.Length == 0 ? 0 : _shardOfSlot[slot];

    /// <summary>The address of the slot's leader; null if unknown.</summary>
    public HostPort? LeaderOf(int slot)
    {
        if (_hints.TryGetValue(slot, out var hinted))
        {
            return hinted;
        }

        return _leaders.TryGetValue(ShardOf(slot), out var leader) ? leader.Leader : null;
    }

    /// <summary>Adds a node's answer to <c>/config</c>. A leader with an older term than the known one is ignored.</summary>
    public RoutingTable With(ConfigDocument config)
    {
        var shardOfSlot = new int[KeySlot.Count];
        var leaders = _leaders;
        var httpAddresses = config.Nodes
            .Where(node => node.Http is not null)
            .ToDictionary(node => node.Id, node => node.Http!, StringComparer.Ordinal);
        foreach (var shard in config.Shards)
        {
            foreach (var range in shard.Ranges.Where(range => range.Length == 2))
            {
                for (var slot = Math.Max(0, range[0]); slot <= Math.Min(range[1], KeySlot.Count - 1); slot++)
                {
                    shardOfSlot[slot] = shard.Id;
                }
            }

            var isOutdated = leaders.TryGetValue(shard.Id, out var known) && shard.Term < known.Term;
            if (!isOutdated && shard.Leader is not null
                && httpAddresses.TryGetValue(shard.Leader, out var address) && HostPort.TryParse(address, out var leader, out _))
            {
                leaders = leaders.SetItem(shard.Id, (leader, shard.Term));
            }
        }

        var nodes = config.Nodes.Select(node => HostPort.TryParse(node.Http, out var address, out _) ? address : (HostPort?)null)
            .OfType<HostPort>().ToImmutableArray();

        // A hint overrides a leader that /config has named wrongly. Drop the hint once /config says something new about the slot: another
        // shard, another leader or another term.
        var hints = _hints.RemoveRange(_hints.Keys.Where(slot => !IsUnchanged(slot)));
        return new RoutingTable(shardOfSlot, leaders, hints, nodes);

        bool IsUnchanged(int slot)
        {
            var shard = shardOfSlot[slot];
            return shard == ShardOf(slot)
                && leaders.TryGetValue(shard, out var newLeader) && _leaders.TryGetValue(shard, out var oldLeader)
                && newLeader == oldLeader;
        }
    }

    /// <summary>
    /// Adds the leader hint of a 409. It counts for one slot only, because the hint does not say whether the shard has a new
    /// leader or the slot has moved to another shard. <c>/config</c> replaces it when its entry changes.
    /// </summary>
    public RoutingTable With(int slot, HostPort leader) =>
        IsEmpty ? this : new RoutingTable(_shardOfSlot, _leaders, _hints.SetItem(slot, leader), Nodes);
}
