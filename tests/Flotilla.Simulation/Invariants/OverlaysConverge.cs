using Flotilla.Data;
using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Epochs;
using Flotilla.Shards.State;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// The state that shards in quorum and async must reach after all faults have stopped: an epoch is open at every replica, and in
/// async all overlays are equal (hazard 51).
/// </summary>
internal static class OverlaysConverge
{
    /// <summary>Why a shard has not reached this state; null if it has.</summary>
    public static string? Obstacle(World world, ShardGenesis shard, IReadOnlyList<HostedReplica> replicas)
    {
        var machine = world.Meaning!.Of(shard.Shard);
        if (StateMachine.KindOf(machine.Ownership.Mode) is not { } kind || machine.Ownership.State != ShardState.Active)
        {
            return machine.Epochs.State.IsRunning
                ? $"shard {shard.Shard} is to be in {machine.Ownership.Mode}, and {machine.Epochs.State.Epoch} does not end"
                : null;
        }

        var views = replicas.Select(static r => (Hosted: r, r.Replica.Registers.Epoch)).ToList();
        if (views.Find(v =>
            v.Epoch.Phase != EpochPhase.Open
            || v.Epoch.Kind != kind
            || v.Epoch.Epoch != views[0].Epoch.Epoch) is { Hosted: { } closed } status)
        {
            return $"shard {shard.Shard} is to be open in {kind}, and {closed.Name} is {status.Epoch.Phase} in {status.Epoch.Epoch}";
        }

        if (kind == RegisterKind.Quorum)
        {
            return null;
        }

        var overlays = replicas.Select(static r => (r.Name, Items: Text(r.Replica.Registers.TakeRegisterCheckpoint().Items))).ToList();
        return overlays.Find(o => o.Items != overlays[0].Items) is { Name: { } other } unlike
            ? $"shard {shard.Shard}: {overlays[0].Name} holds {overlays[0].Items}, and {other} {unlike.Items}"
            : null;
    }

    private static string Text(IRecordView items)
    {
        var visitor = new Visitor([]);
        items.Visit([], ref visitor);
        return string.Join(' ', visitor.Found);
    }

    private readonly struct Visitor(List<string> found) : IRecordVisitor
    {
        public List<string> Found => found;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            found.Add($"{System.Text.Encoding.UTF8.GetString(key)}@{version}={Convert.ToHexString(value)}until{expiresAtMs}");
            return true;
        }
    }
}
