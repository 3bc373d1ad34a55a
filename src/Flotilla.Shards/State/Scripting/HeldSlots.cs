using Flotilla.Primitives;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Scripting;

/// <summary>
/// Pauses expiry in some slots, so that a script can commit although the records that it reads keep expiring. The leader runs a script
/// first and logs its writes afterwards, and these writes are rejected if a record that the script has read expires in between. A
/// <em>hold</em> prevents that by stopping the slot's clock for a limited time. Part of the replicated state.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>While a hold lasts, nobody observes that a record has expired since the hold began.</b> Such records are not removed, and
/// linearizable reads of them wait. So the script's writes may still be applied as of the time at which the hold began.</item>
/// <item><b>Anything that could observe such an expiry ends the hold:</b> any command for the slot, the freezing of the slot for a move,
/// and a switch to a leaderless mode.</item>
/// <item><b>An unused hold ends too:</b> with a new term, and at its deadline in log time.</item>
/// </list>
/// <code>holds = count:varint   count × (slot:varint  time:varint  until:varint)</code>
/// </remarks>
internal sealed class HeldSlots(StateMachine machine)
{
    private readonly SortedList<ushort, Hold> _holds = [];

    public bool Any => _holds.Count > 0;

    /// <summary>Counts the holds that have ended, so that waiting reads know when to check again. Not part of the state.</summary>
    public long Ended { get; private set; }

    /// <summary>The log time at which the next hold ends; <see cref="long.MaxValue"/> if there is none.</summary>
    public long NextEndMs => Any ? _holds.Values.Min(static hold => hold.UntilMs) : long.MaxValue;

    /// <summary>The time of a slot: that of its hold, or else the log time.</summary>
    public long TimeOf(Slot slot) => Any && _holds.TryGetValue(slot.Value, out var hold) ? hold.TimeMs : machine.LogTimeMs;

    public bool Has(Slot slot) => Any && _holds.ContainsKey(slot.Value);

    /// <summary>
    /// Whether only a hold keeps a key's record alive: it has expired by the log time, but not by the time at which its slot's clock was
    /// stopped. A script may still renew it. The record must be in memory.
    /// </summary>
    public bool Keeps(ReadOnlySpan<byte> key) => Any && machine.Store.TryGet(key, out var record) && Keeps(key, record.ExpiresAtMs);

    /// <summary>Whether a record with this key and expiry has expired since the hold of its slot began.</summary>
    public bool Keeps(ReadOnlySpan<byte> key, long expiresAtMs) =>
        Any && LogTime.IsExpired(expiresAtMs, machine.LogTimeMs) && !LogTime.IsExpired(expiresAtMs, TimeOf(Slot.Of(key)));

    /// <summary>
    /// Holds a slot at the current log time, replacing any earlier hold. A deadline in the past only ends the earlier hold.
    /// </summary>
    public void Begin(Slot slot, long untilMs)
    {
        End(slot);
        if (untilMs > machine.LogTimeMs)
        {
            _holds.Add(slot.Value, new Hold(machine.LogTimeMs, untilMs));
        }
    }

    public void End(Slot slot)
    {
        if (_holds.Remove(slot.Value))
        {
            Ended++;
            machine.Expiry.Unlocked();
        }
    }

    /// <summary>Ends the holds whose deadline is at a time or before it.</summary>
    public void EndUpTo(long untilMs)
    {
        for (var i = _holds.Count - 1; i >= 0; i--)
        {
            if (_holds.GetValueAtIndex(i).UntilMs <= untilMs)
            {
                End(new Slot(_holds.GetKeyAtIndex(i)));
            }
        }
    }

    public void EndAll() => EndUpTo(long.MaxValue);

    public void Write(EncodedWriter to)
    {
        to.Varint((ulong)_holds.Count);
        foreach (var (slot, hold) in _holds)
        {
            to.Varint(slot);
            to.Varint((ulong)hold.TimeMs);
            to.Varint((ulong)hold.UntilMs);
        }
    }

    public void Read(ref EncodedReader<MalformedImageException> from)
    {
        for (var left = from.Int32(0, Slot.Count); left > 0; left--)
        {
            var slot = (ushort)from.Varint(Slot.Count - 1);
            var timeMs = (long)from.Varint(long.MaxValue);
            var untilMs = (long)from.Varint(long.MaxValue);
            _holds[slot] = new Hold(timeMs, untilMs);
        }
    }

    // TimeMs is the log time at which the slot's clock was stopped, and UntilMs is the deadline of the hold.
    private readonly record struct Hold(long TimeMs, long UntilMs);
}
