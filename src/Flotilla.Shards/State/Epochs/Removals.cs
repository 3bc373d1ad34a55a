using Flotilla.Topology;

namespace Flotilla.Shards.State.Epochs;

/// <summary>
/// Helps to tell a client whether its write in a leaderless mode (quorum or async) took effect, when the key has no record now. If no
/// record of the key was removed since the write, the missing record proves that the write did not take effect.
/// <para>So this class stores when each slot last lost a record. Time is measured in <em>mode epochs</em>: a counter in each version that
/// rises whenever a leaderless period begins or ends. Most questions are about the period that ended last, so for that period it also
/// stores a checksum of each removed key. Each replica learns this by applying entries; it is not part of the replicated state.</para>
/// </summary>
/// <param name="since">The mode epoch of the state with which the replica began. Earlier removals are unknown. 0 for
/// the state before the first entry.</param>
internal sealed class Removals(uint since)
{
    private uint[]? _lastRemoval; // by slot; null if the shard never was in a register mode
    private (uint ModeEpoch, uint[] SortedChecksums)? _lastMerge;

    /// <summary>A record was removed, or a merge removed a key that had no record.</summary>
    public void Note(ReadOnlySpan<byte> key, uint modeEpoch)
    {
        if (modeEpoch > 0)
        {
            _lastRemoval ??= new uint[Slot.Count];
            _lastRemoval[Slot.Of(key).Value] = modeEpoch;
        }
    }

    /// <summary>
    /// A leaderless period has ended, and its merge has removed these keys. They are all removals of that period, even if the replica began
    /// during it: only the merge changes records, and no snapshot is taken during a merge.
    /// </summary>
    public void NoteMerge(uint modeEpoch, IEnumerable<ReadOnlyMemory<byte>> keys) =>
        _lastMerge = (modeEpoch, [.. keys.Select(static key => ChecksumOf(key.Span)).Order()]);

    /// <summary>Whether the key certainly had no removal in this mode epoch or later.</summary>
    public bool NoneFrom(uint modeEpoch, ReadOnlySpan<byte> key)
    {
        var wasSparedByMerge = _lastMerge is { } merge
            && merge.ModeEpoch == modeEpoch
            && Array.BinarySearch(merge.SortedChecksums, ChecksumOf(key)) < 0;
        var firstToCheck = wasSparedByMerge ? modeEpoch + 1 : modeEpoch;
        return firstToCheck > since && (_lastRemoval is null || _lastRemoval[Slot.Of(key).Value] < firstToCheck);
    }

    private static uint ChecksumOf(ReadOnlySpan<byte> key) => Crc32C.Compute(0, key);
}
