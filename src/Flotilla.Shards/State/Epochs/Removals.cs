using Flotilla.Topology;

namespace Flotilla.Shards.State.Epochs;

/// <summary>
/// When a record was last removed from each slot. If a slot had no removal since, a missing record proves that a write
/// in doubt did not take effect. Each replica learns this by applying entries; it is not part of the state.
/// </summary>
/// <param name="since">The mode epoch of the state with which the replica began. Earlier removals are unknown. 0 for
/// the state before the first entry.</param>
internal sealed class Removals(uint since)
{
    private uint[]? _last; // by slot; null if the shard never was in a register mode

    /// <summary>A record was removed, or a merge removed a key that had no record.</summary>
    public void Note(ReadOnlySpan<byte> key, uint modeEpoch)
    {
        if (modeEpoch > 0)
        {
            (_last ??= new uint[Slot.Count])[Slot.Of(key).Value] = modeEpoch;
        }
    }

    /// <summary>Whether the slot certainly had no removal in this mode epoch or later.</summary>
    public bool NoneFrom(uint modeEpoch, Slot slot) => modeEpoch > since && (_last is null || _last[slot.Value] < modeEpoch);
}
