using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// A write that was acknowledged in sync or chain is on the disk of every in-sync replica (hazards 46, 47). The in-sync set is
/// the one that the acknowledging leader has applied. This checks the disks, not the replicas' messages.
/// </summary>
public sealed class HeldEverywhere(World world) : Invariant
{
    private readonly Dictionary<ShardId, SortedDictionary<(LogIndex Index, Term Term), ShardMode>> _switches = [];

    // With register epochs, their ends change the mode too. A log step during an epoch does not, so only applied changes count.
    private readonly Dictionary<ShardId, List<(LogIndex Index, ShardMode Mode)>> _applied = [];

    /// <summary>Called when a committed entry has changed the mode of its shard.</summary>
    public void ModeChanged(ShardId shard, LogIndex index, ShardMode mode)
    {
        if (!_applied.TryGetValue(shard, out var changes))
        {
            _applied.Add(shard, changes = []);
        }

        changes.Add((index, mode));
    }

    /// <inheritdoc/>
    public override void Persisting(HostedReplica hosted, Effect.Persist persist)
    {
        foreach (var entry in persist.Entries)
        {
            if (entry.Kind == EntryKind.Command
                && ShardLogCodec.IsStep(entry.Payload.Span)
                && ShardLogCodec.Decode(entry.Payload).Step is ShardLogEntry.SetMode step)
            {
                var shard = hosted.Genesis.Shard;
                if (!_switches.TryGetValue(shard, out var switches))
                {
                    _switches.Add(shard, switches = []);
                }

                switches[(entry.Index, entry.Term)] = step.Mode;
            }
        }
    }

    /// <summary>Called when a replica answers a write.</summary>
    public void Acknowledged(HostedReplica hosted, in Command command, in CommandResult result)
    {
        if (!command.NamesKey || result.Code != ResultCode.Ok || result.Version.IsNone || AcknowledgedIsMerged.IsOfEpoch(result.Version))
        {
            return;
        }

        // If the slot was moved here with the result, the version belongs to the log of another shard.
        var replica = hosted.Replica;
        var slot = Slot.Of(command.Key.Span);
        var index = new LogIndex(result.Version.Counter);
        if (!replica.Ownership.Slots.Slots.Contains(slot)
            || replica.Ownership.Slots[slot].Value != result.Version.SlotEpoch
            || index > replica.LastApplied)
        {
            return;
        }

        // A retry has an entry of its own behind the first one. The rule for it is only known if the mode has not changed in between.
        if (!HeldSince(hosted.Genesis, index, replica.LastApplied))
        {
            return;
        }

        world.Count("acknowledged by all in sync");
        var configuration = replica.Raft.ConfigurationAt(replica.LastApplied);
        foreach (var member in configuration.Voters.Concat(configuration.OldVoters).Distinct())
        {
            var node = world.NodeOf(member);
            if (node.Wiped || replica.Ownership.OutOfSync.Contains(member))
            {
                continue;
            }

            // A retired shard's replicas are removed, and acknowledge nothing any more.
            if (World.ReplicaOn(node, hosted.Genesis.Shard)?.DurableLog is { } disk
                && (disk.Last < index || disk.At(index).Chain != world.Committed.At(hosted.Genesis.Shard, index).Chain))
            {
                throw Broken(
                    $"{hosted.Name} acknowledges {index} in mode {replica.Ownership.Mode}, "
                    + $"and the disk of {member}, which is in sync, ends at {disk.Last}");
            }
        }
    }

    private bool HeldSince(ShardGenesis shard, LogIndex from, LogIndex to) =>
        IsStrict(ModeAt(shard, from))
        && !Switches(shard.Shard).Any(change => change.Index > from && change.Index <= to && !IsStrict(change.Mode));

    private static bool IsStrict(ShardMode mode) => mode is ShardMode.Sync or ShardMode.Chain;

    private ShardMode ModeAt(ShardGenesis shard, LogIndex at) =>
        Switches(shard.Shard).Where(change => change.Index <= at).Select(change => (ShardMode?)change.Mode).LastOrDefault() ?? shard.Mode;

    // The committed mode changes, in order.
    private IEnumerable<(LogIndex Index, ShardMode Mode)> Switches(ShardId shard) =>
        world.Options.Registers ? _applied.GetValueOrDefault(shard) ?? [] : (_switches.GetValueOrDefault(shard) ?? [])
            .Where(change =>
                change.Key.Index.Value <= (ulong)world.Committed.Count(shard)
                && world.Committed.At(shard, change.Key.Index).Term == change.Key.Term)
            .Select(change => (change.Key.Index, change.Value));
}
