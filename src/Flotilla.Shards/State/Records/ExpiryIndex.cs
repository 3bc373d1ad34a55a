using System.Buffers.Binary;
using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Redis;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// The keys that will expire, ordered by expiry time and then by key, so that all replicas delete them in the same
/// order. A rewritten or deleted key leaves the index at once. Otherwise a key that is often rewritten with a long time
/// to live would leave many entries.
/// </summary>
/// <remarks>
/// Some keys must not expire for now: those in <see cref="Held"/> slots, which are moving between shards, and those that are locked
/// (<see cref="IsLocked"/>). When such a key falls due, the search for the next key <em>skips</em> it, so that it does not block the keys
/// behind it. When a slot or a lock is released, the search starts again from the first entry. So the next key taken is always the first
/// that is due and allowed to expire, and a replica that has just opened its index takes the same keys.
/// </remarks>
/// <param name="entries">The sorted index, which may be partly on disk. An entry is an expiry time (8 bytes, big-endian) and a key.</param>
internal sealed class ExpiryIndex(IKeyIndex entries)
{
    /// <summary>The longest key that fits into the indexes, in bytes.</summary>
    public const int MaxKeyBytes = RecordCache.MaxKeyBytes - StagedKeys.PrefixBytes;

    private const int MaxStackBytes = 256;

    private static readonly byte[] AfterAllEntries = [byte.MaxValue];

    // The search for the next key starts here. All lower entries have been skipped.
    private byte[] _position = [];

    // True if _position is the next entry itself, or AfterAllEntries. False if it is only a lower bound, so that FindFirst must search.
    private bool _isPositionExact;

    // The latest expiry time of an entry that was skipped because its slot is held; 0 for none.
    private long _latestSkippedMs;
    private bool _hasSkippedLocked;

    /// <summary>Whether a transaction or a script holds a key. Such a key is skipped too, until <see cref="Unlocked"/>.</summary>
    public Func<byte[], bool> IsLocked { get; set; } = static _ => false;

    /// <summary>How many keys have an expiry.</summary>
    public long Count => entries.Count;

    /// <summary>The slots whose keys must not expire now, because a slot move has frozen or staged them.</summary>
    public SlotSet Held
    {
        get;
        set
        {
            // If a slot is released, keys of it may have been skipped. So the search starts again from the beginning.
            if (_latestSkippedMs > 0 && !field.Except(value).IsEmpty)
            {
                RestartSearch();
            }

            field = value;
        }
    } = SlotSet.Empty;

    /// <summary>
    /// The log time at which the next key expires, not counting skipped keys. <see cref="long.MaxValue"/> if there is no such key, and
    /// while the next entry is being read from the disk.
    /// </summary>
    public long NextMs => FindFirst() && !IsAtEnd ? BinaryPrimitives.ReadInt64BigEndian(_position) : long.MaxValue;

    private bool IsAtEnd => _position == AfterAllEntries;

    /// <summary>Whether a key is due at this log time. Also true while that is unknown, because the next entry is on the disk.</summary>
    public bool MayBeDue(long logTimeMs) => !FindFirst() || (!IsAtEnd && NextMs <= logTimeMs);

    /// <summary>Changes a key's expiry time; 0 means "never" or "no record". The key is copied if it is kept.</summary>
    public void Change(ReadOnlySpan<byte> key, long oldMs, long newMs)
    {
        if (oldMs == newMs)
        {
            return;
        }

        var length = sizeof(long) + key.Length;
        var entry = length <= MaxStackBytes ? stackalloc byte[length] : new byte[length];
        key.CopyTo(entry[sizeof(long)..]);
        if (oldMs != 0)
        {
            BinaryPrimitives.WriteInt64BigEndian(entry, oldMs);
            entries.Delete(entry);
            if (entry.SequenceEqual(_position))
            {
                _isPositionExact = false; // The next entry is gone, so its successor must be searched.
            }
        }

        if (newMs != 0)
        {
            BinaryPrimitives.WriteInt64BigEndian(entry, newMs);
            entries.Add(entry);

            // An entry before the search position becomes the next one, unless it lies among the skipped entries and would be skipped too.
            if (entry.SequenceCompareTo(_position) < 0 && !BelongsToSkipped(key, newMs))
            {
                _position = entry.ToArray();
                _isPositionExact = true;
            }
        }
    }

    /// <summary>
    /// Removes and returns the first keys that have expired and are neither held nor locked. Stops early if the index must be read from the
    /// disk.
    /// </summary>
    /// <remarks>
    /// A <em>garbage record</em> stands for all pages of a deleted collection, which are removed with it. A <em>timer</em> stands for the
    /// expired fields of a hash. Both may be much work, so the list ends after the first such record.
    /// </remarks>
    public List<byte[]> Take(long logTimeMs, int limit)
    {
        var keys = new List<byte[]>();
        while (keys.Count < limit && HasDueEntryInMemory(logTimeMs))
        {
            var key = _position[sizeof(long)..];
            if (IsLocked(key))
            {
                _hasSkippedLocked = true;
            }
            else if (!Held.IsEmpty && Held.Contains(Slot.Of(key)))
            {
                _latestSkippedMs = Math.Max(_latestSkippedMs, NextMs);
            }
            else
            {
                entries.Delete(_position);
                keys.Add(key);
            }

            // The entry with a zero byte appended is the smallest possible entry after it.
            _position = [.. _position, 0];
            _isPositionExact = false;
            if (HiddenKeys.Is(HiddenKind.Garbage, keys.LastOrDefault()) || HiddenKeys.Is(HiddenKind.Timer, keys.LastOrDefault()))
            {
                break;
            }
        }

        return keys;
    }

    /// <summary>Tells the index that some keys are no longer locked, so that skipped keys are examined again.</summary>
    public void Unlocked()
    {
        if (_hasSkippedLocked)
        {
            RestartSearch();
            _hasSkippedLocked = false;
        }
    }

    /// <summary>
    /// Moves the search position to the next entry, which makes <see cref="NextMs"/> exact. False if that entry had to be requested from
    /// the disk.
    /// </summary>
    public bool FindFirst()
    {
        if (_isPositionExact)
        {
            return true;
        }

        var found = new KeysOf(1);
        var firstOnDisk = entries.Count == 0 ? null : entries.VisitKnown([], _position, ref found);
        if (firstOnDisk is not null)
        {
            _position = firstOnDisk;
            return false;
        }

        _position = found.Keys.FirstOrDefault(AfterAllEntries);
        _isPositionExact = true;
        return true;
    }

    private bool HasDueEntryInMemory(long logTimeMs) => FindFirst() && MayBeDue(logTimeMs);

    private bool BelongsToSkipped(ReadOnlySpan<byte> key, long expiresAtMs) =>
        expiresAtMs <= _latestSkippedMs && Held.Contains(Slot.Of(key));

    private void RestartSearch()
    {
        _position = [];
        _isPositionExact = false;
        _latestSkippedMs = 0;
    }
}
