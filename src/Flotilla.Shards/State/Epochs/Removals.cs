using Flotilla.Topology;

namespace Flotilla.Shards.State.Epochs;

/// <summary>
/// Helps to tell a client whether its write in a leaderless mode (quorum or async) took effect, when the key has no record now. If no
/// record was removed from the key's slot since the write, the missing record proves that the write did not take effect.
/// <para>So this class stores when each slot last lost a record. Time is measured in <em>mode epochs</em>: a counter in each version that
/// rises whenever a leaderless period begins or ends. Each replica learns this by applying entries; it is not part of the replicated
/// state.</para>
/// </summary>
/// <param name="since">The mode epoch of the state with which the replica began. Earlier removals are unknown. 0 for
/// the state before the first entry.</param>
internal sealed class Removals(uint since)
{
    private uint[]? _lastRemoval; // by slot; null if the shard never was in a register mode

    /// <summary>A record was removed, or a merge removed a key that had no record.</summary>
    public void Note(ReadOnlySpan<byte> key, uint modeEpoch)
    {
        if (modeEpoch > 0)
        {
            _lastRemoval ??= new uint[Slot.Count];
            _lastRemoval[Slot.Of(key).Value] = modeEpoch;
        }
    }

    /// <summary>Whether the slot certainly had no removal in this mode epoch or later.</summary>
    public bool NoneFrom(uint modeEpoch, Slot slot) =>
        modeEpoch > since && (_lastRemoval is null || _lastRemoval[slot.Value] < modeEpoch);
}
