using System.Text;
using Flotilla.Data;
using Flotilla.Shards;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// The target of a move begins with exactly the records that the source has frozen, each with the lifetime that it had left then. The
/// target's log time is not behind that moment (hazards 38, 41 and 43).
/// </summary>
public sealed class WholeMoves(World world) : MeaningInvariant
{
    private readonly SortedDictionary<MoveId, Frozen> _frozen = [];
    private readonly SortedDictionary<MoveId, MoveAttempt> _first = [];

    /// <inheritdoc/>
    public override void Applied(LogMeaning meaning, ShardGenesis shard, ShardLogEntry step, bool took)
    {
        if (!took)
        {
            return;
        }

        var machine = meaning.Of(shard.Shard);
        switch (step)
        {
            case ShardLogEntry.Receive open:
                _first.TryAdd(open.Id, open.Attempt);
                break;
            case ShardLogEntry.Freeze freeze:
                var move = machine.Ownership.Outgoing.First(m => m.Begin == freeze.Move);
                _frozen[new MoveId(shard.Group, freeze.Move)] =
                    new Frozen(move.Slots.Slots, Dump(machine, move.Slots.Slots, machine.LogTimeMs), machine.LogTimeMs);
                world.Count("frozen move");
                break;
            case ShardLogEntry.Unfreeze unfreeze:
                _frozen.Remove(new MoveId(shard.Group, unfreeze.Move));
                world.Count("unfrozen move");
                break;
            case ShardLogEntry.Accept accept:
                Check(shard, machine, accept);
                break;
            default:
                break;
        }
    }

    private void Check(ShardGenesis shard, StateMachine machine, ShardLogEntry.Accept accept)
    {
        world.Count(accept.Attempt != _first[accept.Id] ? "accepted move of a later attempt" : "accepted move");
        if (!_frozen.Remove(accept.Id, out var frozen))
        {
            throw Broken($"shard {shard.Shard} accepts {accept.Id}, which is not frozen at its source (hazard 39)");
        }

        var here = Dump(machine, frozen.Slots, accept.LogTimeMs);
        if (here != frozen.Records)
        {
            throw Broken(
                $"shard {shard.Shard} accepts {accept.Id} with other records than were frozen (hazard 38):\n"
                + $"{here}--- frozen:\n{frozen.Records}");
        }

        if (machine.LogTimeMs < accept.LogTimeMs)
        {
            throw Broken(
                $"shard {shard.Shard} accepts {accept.Id} at log time {machine.LogTimeMs}, "
                + $"and it was frozen at {accept.LogTimeMs} (hazard 43)");
        }
    }

    private static string Dump(StateMachine machine, SlotSet slots, long frozenAtMs)
    {
        var visitor = new Dumper(slots, frozenAtMs, new StringBuilder());
        machine.Records.Visit([], ref visitor);
        return visitor.Text.ToString();
    }

    private sealed record Frozen(SlotSet Slots, string Records, long LogTimeMs);

    private readonly struct Dumper(SlotSet slots, long frozenAtMs, StringBuilder text) : IRecordVisitor
    {
        public StringBuilder Text => text;

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            if (slots.Contains(Slot.Of(key)))
            {
                var left = expiresAtMs == 0 ? "for ever" : $"{expiresAtMs - frozenAtMs} ms";
                text.Append($"{Encoding.UTF8.GetString(key)} {Encoding.UTF8.GetString(value)} {version} {left}\n");
            }

            return true;
        }
    }
}
