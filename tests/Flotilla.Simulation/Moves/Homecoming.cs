using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Moves;

/// <summary>
/// The state that a cluster must reach after all faults and changes have stopped (hazard 44). Each slot is at the shard that the
/// ring of the active shards names. No move is open, and no records are left to delete. Shards that were removed are retired.
/// </summary>
internal static class Homecoming
{
    /// <summary>Why the cluster has not reached this state; null if it has.</summary>
    public static string? Obstacle(World world)
    {
        var meaning = world.Meaning!;
        var machines = meaning.Machines.ToList();
        var active = machines.Where(m => m.Machine.Ownership.State == ShardState.Active);
        var ring = new Ring(
            [.. active.Select(static m => m.Shard)],
            machines.Max(m => m.Machine.Ownership.RingVersion));
        foreach (var (shard, machine) in machines)
        {
            var ownership = machine.Ownership;
            var problem = ownership.State is not (ShardState.Active or ShardState.Retired) ? $"is still {ownership.State}"
                : !ownership.IsSettled ? "has moves that do not end"
                : !ownership.ToPurge.IsEmpty && ownership.State != ShardState.Retired ? $"has {ownership.ToPurge.Count} slots to purge"
                : !ownership.Slots.Slots.Equals(ring.SlotsOf(shard))
                    ? $"owns {ownership.Slots.Count} slots, and the ring wants {ring.SlotsOf(shard).Count} there"
                : null;
            if (problem is not null)
            {
                return $"shard {shard} {problem} (hazard 44); {string.Join("; ", machines.Select(m => Describe(m.Shard, m.Machine)))}";
            }
        }

        return null;
    }

    /// <summary>
    /// Every record that was certainly written, and only once, is still there. Writes in async may be lost with a replica.
    /// </summary>
    public static void MustHave(World world, IEnumerable<KeyValuePair<string, string>> written)
    {
        foreach (var (key, value) in written)
        {
            var bytes = System.Text.Encoding.UTF8.GetBytes(key);
            var owner = world.Meaning!.Machines
                .Where(m => m.Machine.Ownership.Slots.Slots.Contains(Slot.Of(bytes)))
                .Select(m => m.Machine)
                .First();
            if (owner.Get(bytes) is not { Code: ResultCode.Ok } found || System.Text.Encoding.UTF8.GetString(found.Value.Span) != value)
            {
                throw new SimulationException(
                    $"Homecoming: {key} was written and never touched again, and is not there any more (hazard 41)");
            }
        }
    }

    /// <summary>A shard has no records of slots that it does not own.</summary>
    public static void MustBeClean(World world)
    {
        // A retired shard is deleted as a whole.
        foreach (var (shard, machine) in world.Meaning!.Machines.Where(static m => m.Machine.Ownership.State != ShardState.Retired))
        {
            var visitor = new Leftover(machine.Ownership.Slots.Slots);
            machine.Records.Visit([], ref visitor);
            if (visitor.Key is { } key)
            {
                throw new SimulationException(
                    $"Homecoming: shard {shard} still has the record {key}, whose slot it does not own (hazard 43)");
            }
        }

        foreach (var node in world.Nodes.Where(n => n.HasLeftovers))
        {
            throw new SimulationException($"Homecoming: {node.Id} still has logs or snapshots of retired shards on its disk");
        }
    }

    private static string Describe(ShardId shard, StateMachine machine)
    {
        var o = machine.Ownership;
        return $"{shard} {o.State} ring {o.RingVersion} {o.Slots.Count} slots, "
            + $"out [{string.Join(' ', o.Outgoing.Select(m => $"{m.Begin}>{m.TargetShard} {m.Phase}"))}], "
            + $"in [{string.Join(' ', o.Incoming.Select(m => $"{m.Id} {m.Phase} {m.Attempt} {m.Chunks}"))}], "
            + $"purge {o.ToPurge.Count}";
    }

    private struct Leftover(SlotSet owned) : Data.IRecordVisitor
    {
        public string? Key { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            Key = owned.Contains(Slot.Of(key)) ? null : System.Text.Encoding.UTF8.GetString(key);
            return Key is null;
        }
    }
}
