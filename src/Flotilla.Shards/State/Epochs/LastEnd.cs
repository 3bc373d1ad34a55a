using Flotilla.Data;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Epochs;

/// <summary>
/// Helps to tell a client whether its write took effect in the last <em>register epoch</em>, a period in which the shard ran in a
/// leaderless mode (quorum or async). A client asks if it got no response, for example because its node has died.
/// <para>Usually the version of the key's record gives the answer. That version is gone if the key was removed during the epoch, or changed
/// after it. For such keys, this class remembers for one minute the version that they had at the epoch's end. Each replica learns the
/// versions by applying entries; they are not part of the replicated state.</para>
/// </summary>
/// <param name="modeEpoch">The mode epoch that began with the end of the register epoch.</param>
internal sealed class LastEnd(uint modeEpoch)
{
    // Clients in doubt retry at once, or as soon as another node answers.
    private const long KeptMs = 60_000;
    private const int MaxBytes = 1 << 20;
    private const int BytesBesideKey = 64;

    private readonly SortedDictionary<ReadOnlyMemory<byte>, Version> _versions = new(BytewiseOrder.Instance);
    private long? _beganMs; // unknown until the next entry, since log time is paused during an epoch
    private int _bytes; // never decreases: a version that did not fit stays unknown

    /// <summary>The mode epoch that began when the register epoch ended. A renewal may have raised it immediately.</summary>
    public uint ModeEpoch => modeEpoch;

    /// <summary>Whether a version is of the register epoch that ended.</summary>
    public bool IsOf(Version version) => version.ModeEpoch + 1 == modeEpoch;

    /// <summary>Whether versions are still recorded at this log time. After that period, all are forgotten.</summary>
    public bool IsOpen(long nowMs)
    {
        _beganMs ??= nowMs;
        if (nowMs - _beganMs <= KeptMs)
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

    /// <summary>Whether this write of the last epoch, or a newer one of it, took effect; null if unknown.</summary>
    public bool? WasDone(Version attempt, ReadOnlySpan<byte> key) =>
        IsOf(attempt) && _versions.TryGetValue(key.ToArray(), out var atEnd) ? atEnd.CompareTo(attempt) >= 0 : null;
}
