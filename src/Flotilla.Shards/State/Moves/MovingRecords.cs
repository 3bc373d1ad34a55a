using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Shards.State.Records;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// Tracks the writes to the slots of a move during one attempt, so that the source can read its live records instead of keeping a snapshot.
/// <para>The source first <em>scans</em> its records in key order and sends them to the target. Then it sends, in <em>rounds</em>, the keys
/// that clients have changed meanwhile. It also maintains a <em>digest</em> (a checksum) of each slot, which the target's copy must
/// match.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A slot's digest is the sum over its current records before <see cref="Unscanned"/>. It does not depend on what was sent, so the
/// target accepts no move that has missed a change.</item>
/// <item>A key is <em>ahead</em> while the scan has yet to send its record. A put of such a key need not be tracked.</item>
/// <item>Any other write makes a key <em>changed</em>, until a round takes it or sends it. That includes the removal of a key ahead, since
/// an earlier attempt may have staged it. Scans send no changed key.</item>
/// <item>A changed key that had no record, and has none again, is forgotten. So short-lived records take no memory.</item>
/// <item>Chunks and digests use the log times of the target, which are <c>shiftMs</c> ahead of the source's.</item>
/// </list>
/// </remarks>
internal sealed class MovingRecords(ChecksummedStore store, SlotEpochs slots, long shiftMs)
{
    /// <summary>The fixed overhead of sending one change, expressed as the number of bytes that take about as long to send.</summary>
    private const int BytesPerChange = 256;

    // A placeholder in _changed, which says that the key may have had a record.
    private static readonly Version SomeVersion = new(1, 0, 1, 0);

    private readonly UInt128[] _digestChangeSinceStart = new UInt128[slots.Count];
    private BTree _changed = new(); // Each key has the version that it had before its first change; none if it had no record.
    private SlotSet _unsentSlots = SlotSet.Empty;

    /// <summary>All records of the shard.</summary>
    public ChecksummedStore Store => store;

    public SlotSet Slots { get; } = slots.Slots;

    public SlotIndexes Indexes { get; } = new(slots.Slots);

    /// <summary>The digest of each slot, by the slot's index in the move.</summary>
    public UInt128[] Digests { get; } = new UInt128[slots.Count];

    /// <summary>The first key that the first scan has not added to the digests; null after its end.</summary>
    public byte[]? Unscanned { get; private set; } = [];

    /// <summary>The first key that the scan has yet to send; null unless a scan is sending records.</summary>
    public byte[]? Unsent { get; private set; }

    /// <summary>
    /// The bytes that clients have changed since this round began, minus half of the bytes sent. As long as this stays bounded, clients
    /// write at most half as fast as the round sends, so the rounds get shorter.
    /// </summary>
    public long ChangedBytes { get; private set; }

    /// <summary>
    /// The bytes that clients have added ahead of the scan, minus half of the bytes that the scan has read since. As long as this stays
    /// bounded, the scan will finish.
    /// </summary>
    public long AddedBytes { get; private set; }

    /// <summary>The approximate memory that the changed keys take.</summary>
    public long MemoryBytes => RecordMemory.Of(_changed.Bytes, _changed.Count);

    /// <summary>The log time of the target for a log time here.</summary>
    public long AtTarget(long logTimeMs) => ShardTime.Shift(logTimeMs, shiftMs);

    /// <summary>Caps the counted backlog at this size, so that writes do not have to wait until the whole backlog is sent.</summary>
    public void CapBacklog(long bytes)
    {
        ChangedBytes = Math.Min(ChangedBytes, bytes);
        AddedBytes = Math.Min(AddedBytes, bytes);
    }

    /// <summary>The next scan sends the records of some slots, from a key on.</summary>
    public void BeginScan(SlotSet sent, byte[] from)
    {
        _unsentSlots = sent;
        Unsent = from;
    }

    /// <summary>Records the progress of a scan: the bytes that it has just read, and its next key, which is null at the end.</summary>
    public void Scanned(long bytes, byte[]? next)
    {
        AddedBytes = next is null ? 0 : Math.Max(0, AddedBytes - (bytes / 2));

        // The digests are built during the first scan only. Unsent only moves forward, since sending may have resumed at a later key.
        if (Unscanned is not null)
        {
            Unscanned = next;
        }

        if (Unsent is not null && (next is null || next.AsSpan().SequenceCompareTo(Unsent) > 0))
        {
            Unsent = next;
        }
    }

    /// <summary>After the first scan: a slot's digest when the attempt began.</summary>
    public UInt128 FirstDigest(int index) => Digests[index] - _digestChangeSinceStart[index];

    /// <summary>Records that a key is about to be written, or to be removed if the version is null.</summary>
    /// <returns>The size of the old value, which this call had to read.</returns>
    public int Note(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version? version, long expiresAtMs)
    {
        var slot = Slot.Of(key);
        var index = Indexes.IndexOf(slot);
        if (index < 0)
        {
            return 0;
        }

        var existed = store.TryGet(key, out var old);
        var oldDigest = existed ? ItemDigest.OfRecord(key, old.Value.Span, old.Version, AtTarget(old.ExpiresAtMs)) : 0;
        var newDigest = version is null ? 0 : ItemDigest.OfRecord(key, value, version.Value, AtTarget(expiresAtMs));
        _digestChangeSinceStart[index] += newDigest - oldDigest;
        if (Unscanned is null || key.SequenceCompareTo(Unscanned) < 0)
        {
            Digests[index] += newDigest - oldDigest;
        }

        if (version is not null && IsAhead(slot, key))
        {
            // The scan will send the new record when it gets there.
            AddedBytes += existed ? value.Length - old.Value.Length : key.Length + value.Length;
        }
        else if (!_changed.TryGet(key, out var earlierChange))
        {
            // This is the first change of the key since a round has taken or sent it.
            _changed.Put(key, [], old.Version, 0);
            ChangedBytes += key.Length + value.Length + BytesPerChange;
        }
        else if (earlierChange.Version.IsNone && version is null)
        {
            _changed.Remove(key); // The record was created and removed again, so the target need not learn of it.
        }

        return old.Value.Length;
    }

    /// <summary>Marks a key as changed because it was written before this attempt, so the target may have any version of it.</summary>
    public void NoteEarlier(ReadOnlySpan<byte> key) => _changed.Put(key, [], SomeVersion, 0);

    /// <summary>Whether the running scan has yet to send the record of this key.</summary>
    public bool IsAhead(Slot slot, ReadOnlySpan<byte> key) =>
        Unsent is not null && _unsentSlots.Contains(slot) && key.SequenceCompareTo(Unsent) >= 0;

    public bool IsChanged(ReadOnlySpan<byte> key) => _changed.TryGet(key, out _);

    /// <summary>Records that the current state of a key was sent.</summary>
    public void Sent(ReadOnlySpan<byte> key, int valueBytes)
    {
        _changed.Remove(key);
        ChangedBytes = Math.Max(0, ChangedBytes - ((key.Length + valueBytes + BytesPerChange) / 2));
    }

    /// <summary>The changed keys, for a round.</summary>
    public BTree TakeChanged()
    {
        var taken = _changed;
        _changed = new BTree();
        ChangedBytes = 0;
        return taken;
    }
}
