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

    private Dictionary<ReadOnlyMemory<byte>, Version> _recent = new(SameBytes.Instance);
    private Dictionary<ReadOnlyMemory<byte>, Version> _older = new(SameBytes.Instance);
    private int _recentBytes;
    private LogIndex _olderEnd = start;
    private LogIndex _forgottenEnd = start;

    /// <summary>The present moment of a slot.</summary>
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
            (_recent, _older, _forgottenEnd, _olderEnd, _recentBytes) = (_older, _recent, _olderEnd, entry, 0);
            _recent.Clear();
        }

        var (kept, before) = (key.ToArray(), _recent.Count);
        _recent[kept] = _recent.TryGetValue(kept, out var known) && known.CompareTo(version) > 0 ? known : version;
        _recentBytes += (_recent.Count - before) * key.Length;
    }

    /// <summary>Whether a key may have been written after a moment. Its record must be fetched.</summary>
    public bool MayBeWritten(StateMachine machine, ReadOnlyMemory<byte> key, Version moment) =>
        moment with { Counter = 0, Sub = 0 } != machine.StretchOf(Slot.Of(key.Span))
        || moment.Counter < _forgottenEnd.Value
        || _recent.GetValueOrDefault(key).CompareTo(moment) > 0
        || _older.GetValueOrDefault(key).CompareTo(moment) > 0
        || (machine.Records.TryGet(key.Span, out var record) && record.Version.CompareTo(moment) > 0);
}
