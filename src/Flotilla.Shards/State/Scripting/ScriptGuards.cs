using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Scripting;

/// <summary>
/// Optimistic concurrency control for Lua scripts (docs/internals/scripts.md). The leader runs a script, and then logs its writes in a
/// batch with a <em>guard</em>. The guard names the slot's <em>mark</em>, a value that changes with every write to the slot. Replicas apply
/// the batch only if the slot still has that mark. So safety depends neither on the leader's queues nor on its term.
/// <para>A <em>round</em> is a series of batches that the leader runs one on top of the other, before it logs them. The marks are part of
/// the replicated state, and there are none below <see cref="ReplayRule.ScriptGuards"/>.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>Each slot has a mark, which changes with every write to it.</b> Removing expired records does not change it. The slot's
/// arrival, a leaderless period, a recovery, a new format level and a correction of the wall time change it too.</item>
/// <item><b>The first batch of a round runs only on the mark that the round began with.</b></item>
/// <item><b>Each later batch runs only directly after the whole batch before it.</b> Only that leaves the mark which it expects. A
/// duplicate, a refusal, a failed <c>WATCH</c> or a truncated sub-batch does not.</item>
/// <item><b>No batch runs while a transaction has prepared writes in its slot.</b> That transaction may be acknowledged already.</item>
/// <item><b>No expired record comes back.</b> A batch runs only before the first expiry of a record that it has found or listed. The time
/// of its slot may be held for that (<see cref="HeldSlots"/>).</item>
/// </list>
/// <code>guards = marks:varint   marks × (slot:varint  mark:varint)   holds (HeldSlots)</code>
/// </remarks>
internal sealed class ScriptGuards(StateMachine machine)
{
    // For each slot, the number from which its mark is computed. A write increments it, and a complete batch of scripts replaces it.
    private readonly SlotNumbers _numbers = new();
    private readonly SlotNumbers _fieldRemovals = new();

    public HeldSlots Holds { get; } = new(machine);

    /// <summary>The present mark of a slot.</summary>
    public ulong MarkOf(Slot slot) => MarkAfter(slot, _numbers.Of(slot));

    /// <summary>
    /// The mark that a slot has when its stored number is <paramref name="next"/>, as after a batch with this
    /// <see cref="ScriptGuard.Next"/>. The mark is a hash of that number and of everything else that must invalidate a script's run: the
    /// slot's epochs, the format level and the offset of the wall time.
    /// </summary>
    public ulong MarkAfter(Slot slot, ulong next)
    {
        var epochs = machine.StretchOf(slot);
        var hash = new StableHash(next);
        hash.Add(((ulong)epochs.SlotEpoch << 32) | epochs.ModeEpoch);
        hash.Add((ulong)machine.Level);

        // An offset of 0 is left out, so that the marks are the same as in releases that have no offset.
        if (machine.Ownership.Time.OffsetMs != 0)
        {
            hash.Add((ulong)machine.Ownership.Time.OffsetMs);
        }

        return hash.Value;
    }

    /// <summary>Changes the slot's mark when one of its records is written or deleted.</summary>
    public void NoteWrite(ReadOnlySpan<byte> key)
    {
        if (machine.Level >= ReplayRule.ScriptGuards)
        {
            var slot = Slot.Of(key);
            _numbers.Set(slot, _numbers.Of(slot) + 1);
        }
    }

    /// <summary>Why a batch must not run; null if it may.</summary>
    /// <param name="slot">The slot of the batch.</param>
    /// <param name="guard">Its guard.</param>
    /// <param name="nowMs">The time at which it would run.</param>
    public BusyCause? RefusalOf(Slot slot, ScriptGuard guard, long nowMs)
    {
        if (guard.Mark != MarkOf(slot) || HasPreparedWrites(slot))
        {
            return BusyCause.OutdatedScript;
        }

        return LogTime.IsExpired(guard.DueMs, nowMs) ? BusyCause.OverdueScript : null;
    }

    /// <summary>Records that all commands of a batch have run, by setting the mark that the next batch expects.</summary>
    public void NoteWhole(Slot slot, ScriptGuard guard) => _numbers.Set(slot, guard.Next);

    /// <summary>
    /// Counts how often expired hash fields were removed in a slot. That changes pages, but not the slot's mark. Not part of the state.
    /// </summary>
    public ulong FieldRemovalsIn(Slot slot) => _fieldRemovals.Of(slot);

    public void NoteFieldRemoval(Slot slot) => _fieldRemovals.Set(slot, _fieldRemovals.Of(slot) + 1);

    /// <summary>Encodes the marks and holds. Empty if there are none.</summary>
    public ReadOnlyMemory<byte> Encode()
    {
        var numbers = _numbers.InOrder().ToList();
        if (numbers.Count == 0 && !Holds.Any)
        {
            return default;
        }

        var writer = new EncodedWriter();
        writer.Varint((ulong)numbers.Count);
        foreach (var (slot, number) in numbers)
        {
            writer.Varint(slot.Value);
            writer.Varint(number);
        }

        Holds.Write(writer);
        return writer.Written;
    }

    /// <summary>Adds what <see cref="Encode"/> wrote.</summary>
    public void Restore(ReadOnlyMemory<byte> encoded)
    {
        if (encoded.IsEmpty)
        {
            return;
        }

        var reader = new EncodedReader<MalformedImageException>(encoded);
        for (var left = reader.Int32(0, Slot.Count); left > 0; left--)
        {
            var slot = new Slot((ushort)reader.Varint(Slot.Count - 1));
            _numbers.Set(slot, reader.Varint(ulong.MaxValue));
        }

        Holds.Read(ref reader);
        reader.Require(reader.Remaining == 0, "bytes follow the guards of scripts");
    }

    private bool HasPreparedWrites(Slot slot) => machine.Transactions.HasParts && machine.Transactions.PartsIn(SlotSet.Of([slot])).Any();
}
