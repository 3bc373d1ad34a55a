using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// Determines whether a key of a Redis database has stayed missing since <c>WATCH</c>. A missing key has no version to compare, so its
/// transaction names a <em>moment</em> instead: a version above all that the slot had at that time. This class remembers the last versions
/// of removed records.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>It is not part of the state. Only the leader consults it, and logs the answer (<see cref="BatchForm.Aborted"/>).</item>
/// <item>The leader consults it once all earlier writes to the slot are applied, while later writes wait (<c>HeavyWrites</c>).</item>
/// <item>A key counts as written if its history is unknown: for a moment before this object was created, before the slot arrived, or too
/// many removals ago.</item>
/// </list>
/// </remarks>
/// <param name="start">The last entry that this object has not seen.</param>
internal sealed class MissingKeys(LogIndex start)
{
    /// <summary>The minimum number of removals that are remembered, unless their keys are long.</summary>
    public const int Remembered = 4096;

    private const int RememberedBytes = 128 * Remembered;

    // The last versions of removed keys, in two generations. When the recent generation is full, it becomes the older one.
    private Dictionary<ReadOnlyMemory<byte>, Version> _recent = new(SameBytes.Instance);
    private Dictionary<ReadOnlyMemory<byte>, Version> _older = new(SameBytes.Instance);
    private int _recentBytes;
    private LogIndex _olderEnd = start; // the last entry whose removals may be in _older
    private LogIndex _forgottenEnd = start; // the last entry whose removals may be forgotten

    /// <summary>
    /// The present moment of a slot: a version with the slot's current epochs that is above the versions of all applied entries.
    /// </summary>
    public static Version MomentOf(StateMachine machine, Slot slot) =>
        machine.StretchOf(slot) with { Counter = machine.LastApplied.Value, Sub = ulong.MaxValue };

    /// <summary>Whether the version with which a batch watches a key is a moment rather than the version of a record.</summary>
    public static bool IsMoment(in BatchHead head, Version watched) => !head.Prefix.IsEmpty && watched.Sub == ulong.MaxValue;

    /// <summary>Records that an entry removes the record with this key and version.</summary>
    public void Note(ReadOnlySpan<byte> key, Version version, LogIndex entry)
    {
        if (RedisDatabase.PrefixLength(key) == 0)
        {
            return;
        }

        if (_recent.Count == Remembered || _recentBytes > RememberedBytes)
        {
            // Forgets the older generation, and reuses its dictionary for a new one.
            (_recent, _older) = (_older, _recent);
            _recent.Clear();
            _recentBytes = 0;
            _forgottenEnd = _olderEnd;
            _olderEnd = entry;
        }

        var copy = key.ToArray();
        if (!_recent.TryGetValue(copy, out var known))
        {
            _recent[copy] = version;
            _recentBytes += key.Length;
        }
        else if (known.CompareTo(version) <= 0)
        {
            _recent[copy] = version;
        }
    }

    /// <summary>Whether a key may have been written after a moment. Its record must be fetched.</summary>
    public bool MayBeWritten(StateMachine machine, ReadOnlyMemory<byte> key, Version moment)
    {
        // The key's history is unknown if its slot has moved or changed its mode since, or if removals since then may be forgotten.
        var epochsHaveChanged = moment with { Counter = 0, Sub = 0 } != machine.StretchOf(Slot.Of(key.Span));
        if (epochsHaveChanged || moment.Counter < _forgottenEnd.Value)
        {
            return true;
        }

        var wasWrittenAndRemoved =
            _recent.GetValueOrDefault(key).CompareTo(moment) > 0 || _older.GetValueOrDefault(key).CompareTo(moment) > 0;
        return wasWrittenAndRemoved || (machine.Records.TryGet(key.Span, out var record) && record.Version.CompareTo(moment) > 0);
    }
}
