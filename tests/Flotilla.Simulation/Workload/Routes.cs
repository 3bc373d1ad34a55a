using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Ownership;

namespace Flotilla.Simulation.Workload;

/// <summary>
/// Which shard owns a slot, according to a gateway (docs/internals/sharding.md). It uses the view of its node, which may be out of date,
/// and later hints. For each slot, the information with the highest epoch counts.
/// </summary>
internal sealed class Routes(World world, Chance chance, int home)
{
    private readonly Dictionary<ushort, Reason.Moved> _hints = [];
    private OwnershipView? _view;
    private long _nextCheckUs;

    /// <summary>The shard for requests about a key.</summary>
    public ShardId Of(ReadOnlySpan<byte> key)
    {
        if (!world.Options.Moves)
        {
            return world.OwnerOf(key);
        }

        if (!world.IsHealing && chance.Hit(world.Options.WrongMaps))
        {
            // The gateway's route is wrong: this shard may never have owned the slot.
            world.Count("wrong map");
            return chance.Pick(world.Shards).Shard;
        }

        Check();
        var slot = Slot.Of(key);
        var owner = _view?.OwnerOf(slot)?.Shard ?? world.OwnerOf(key);
        return _hints.TryGetValue(slot.Value, out var hint) && hint.Epoch > (_view?.EpochOf(slot) ?? default) ? hint.Shard : owner;
    }

    /// <summary>The shards for requests of pages with these slots.</summary>
    public IReadOnlyList<ShardId> OwnersOf(SlotSet slots)
    {
        if (!world.Options.Moves)
        {
            return [.. world.Genesis.Shards.Select(s => s.Shard)];
        }

        Check();
        var known = _view?.Shards.Where(d => d.Slots.Slots.Overlaps(slots)).Select(d => d.Shard)
            ?? world.Genesis.Shards.Select(s => s.Shard);
        return [.. known.Distinct()];
    }

    // While its node is down, the gateway continues with its old view, or uses another node.
    private void Check()
    {
        if (world.Scheduler.NowUs < _nextCheckUs && !world.IsHealing)
        {
            return;
        }

        var node = world.Nodes[home % world.Nodes.Count];
        node = node.Up || chance.Hit(0.5) ? node : chance.Pick(world.Nodes);
        _view = node.Topology?.View ?? _view;
        _nextCheckUs = world.Options.OldMaps && !world.IsHealing ? world.Scheduler.NowUs + chance.Between(50_000, 3_000_000) : 0;
    }

    /// <summary>
    /// A shard has answered that a slot has moved. Sometimes the gateway ignores this, and uses its old route until its view is newer.
    /// </summary>
    public void Learn(ReadOnlySpan<byte> key, Reason.Moved hint)
    {
        var slot = Slot.Of(key).Value;
        if (chance.Hit(0.7) && (!_hints.TryGetValue(slot, out var known) || hint.Epoch > known.Epoch))
        {
            _hints[slot] = hint;
        }
    }

    /// <summary>The group of a shard.</summary>
    public GroupId GroupOf(ShardId shard) => world.Shards.Find(s => s.Shard == shard)!.Group;
}
