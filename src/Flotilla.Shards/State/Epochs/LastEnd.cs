using Flotilla.Data;
using Flotilla.Registers.Epochs;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Epochs;

/// <summary>
/// Helps to tell a client whether its write took effect in the last <em>register epoch</em>, a period in which the shard ran in a
/// leaderless mode (quorum or async). A client asks if it got no response, for example because its node has died.
/// <para>Usually the version of the key's record gives the answer. That version is gone if the key was removed during the epoch, or changed
/// after it. For such keys, this class remembers for one minute the version that they had at the epoch's end. Each replica learns the
/// versions by applying entries; they are not part of the replicated state.</para>
/// </summary>
/// <param name="modeEpoch">
/// The mode epoch directly after the register epoch. The mode epoch is a counter in each version, which rises with every mode switch.
/// </param>
internal sealed class LastEnd(uint modeEpoch)
{
    // Clients in doubt retry at once, or as soon as another node answers.
    private const long KeptMs = 60_000;
    private const int MaxBytes = 1 << 20;
    private const int BytesBesideKey = 64;

    private readonly SortedDictionary<ReadOnlyMemory<byte>, Version> _versions = new(BytewiseOrder.Instance);
    private long? _keptSinceMs; // the log time of the first call of IsOpen; log time is paused during an epoch
    private int _bytes; // never decreases: a version that did not fit stays unknown

    /// <summary>The mode epoch that began when the register epoch ended. A renewal may have raised it immediately.</summary>
    public uint ModeEpoch => modeEpoch;

    /// <summary>Records the tombstones of the epoch whose last merge entry was just applied.</summary>
    public static LastEnd After(EpochLog epochs)
    {
        var end = new LastEnd(epochs.State.ModeEpoch);
        foreach (var (key, stamp) in epochs.Tombstones)
        {
            end.Note(key.Span, stamp.Version);
        }

        return end;
    }

    /// <summary>Whether a version was issued during the register epoch that ended. The end raised the mode epoch by one.</summary>
    public bool IsOf(Version version) => version.ModeEpoch + 1 == modeEpoch;

    /// <summary>
    /// Whether versions are still recorded at this log time. The first call starts the minute for which they are kept, and a call after
    /// that minute deletes them all.
    /// </summary>
    public bool IsOpen(long nowMs)
    {
        _keptSinceMs ??= nowMs;
        if (nowMs - _keptSinceMs <= KeptMs)
        {
            return _bytes < MaxBytes;
        }

        _versions.Clear();
        return false;
    }

    /// <summary>Records a key's version at the end of the epoch. Only the first call for a key counts.</summary>
    public void Note(ReadOnlySpan<byte> key, Version version)
    {
        if (_bytes < MaxBytes && _versions.TryAdd(key.ToArray(), version))
        {
            _bytes += key.Length + BytesBesideKey;
        }
    }

    /// <summary>
    /// Whether the write with the version <paramref name="attempt"/> took effect, which it did if the key had that version or a higher one
    /// at the end of the epoch. Null if the write is from another epoch, or the key's version was not recorded.
    /// </summary>
    public bool? WasDone(Version attempt, ReadOnlySpan<byte> key) =>
        IsOf(attempt) && _versions.TryGetValue(key.ToArray(), out var atEnd) ? atEnd.CompareTo(attempt) >= 0 : null;
}
