using Flotilla.Raft;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Simulation.WholeNodes.Recoveries;

/// <summary>What the best replica of each shard has at one moment: its leader, or else the one with the newest log.</summary>
internal sealed class Survivors
{
    private readonly List<(SlotHoldings Holdings, LogIndex Applied, bool Leads)> _shards;

    public Survivors(WholeRun run) => _shards =
    [
        .. run.Supervisor.Nodes.Where(static node => node.Runs).SelectMany(static node => node.Replicas)
            .Where(static replica => replica.Raft.MayRecover)
            .Select(static replica => (Replica: replica, Holdings: replica.Moves.Holdings(HoldingsSource.Survivor)))
            .GroupBy(static one => one.Holdings.Key)
            .Select(static replicas => replicas.MaxBy(static one => (one.Replica.Raft.Role == Role.Leader, one.Holdings.LogEnd)))
            .Select(static best => (best.Holdings, best.Replica.LastApplied, best.Replica.Raft.Role == Role.Leader)),
    ];

    /// <summary>Whether a complete copy of the slot includes the write with this version.</summary>
    public bool Have(Slot slot, Version write) => _shards.Exists(shard => shard.Holdings.Copies.Any(copy =>
    {
        var epoch = copy.Slots[slot].Value;
        var hasWriteOfItsEpoch = copy.Kind == CopyKind.Intact || write.Counter <= shard.Applied.Value;
        return copy.IsComplete && (write.SlotEpoch < epoch || (write.SlotEpoch == epoch && hasWriteOfItsEpoch));
    }));

    /// <summary>Why the shards have not finished their recovery with one owner for each slot; null if they have.</summary>
    public string? Disorder()
    {
        // The old replica of a retired shard has no leader, and serves nothing.
        var led = _shards.Where(static shard => shard.Leads).Select(static shard => shard.Holdings).ToList();
        if (led.Exists(static shard => shard.IsRolledBack || !shard.Unconfirmed.IsEmpty))
        {
            return "a shard is still recovering";
        }

        var owned = led.Aggregate(SlotSet.Empty, static (slots, shard) => slots.Union(shard.Owned.Slots));
        var claims = led.Sum(static shard => shard.Owned.Count);
        return owned.Count == Slot.Count && claims == Slot.Count ? null : $"{owned.Count} slots have an owner, by {claims} claims";
    }
}
