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
/// Keys of <see cref="Held"/> slots must not expire. When such a key falls due, it is <em>skipped</em>, so that it does not block the
/// keys behind it. When a slot is released, the search begins again. Skipping has no visible effect: the next key taken is always the
/// first that is due and not held. So an index that was just opened gives the same keys.
/// </remarks>
/// <param name="entries">Each is an expiry time, 8 bytes big-endian, and a record's key.</param>
internal sealed class ExpiryIndex(IKeyIndex entries)
{
    /// <summary>The longest key that fits into the indexes, in bytes.</summary>
    public const int MaxKeyBytes = RecordCache.MaxKeyBytes - StagedKeys.PrefixBytes;

    private const int MaxStackBytes = 256;

    private static readonly byte[] End = [byte.MaxValue]; // sorts after all entries

    private byte[] _from = []; // The search for the next key starts here. All lower entries have been skipped.
    private bool _isFromExact; // _from is the next entry itself, or End. If false, _from is only a lower bound, and FindFirst must search.
    private long _skippedMs; // the latest expiry time of an entry that was skipped because its slot is held; 0 for none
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
            if (_skippedMs > 0 && !field.Except(value).IsEmpty)
            {
                (_from, _isFromExact, _skippedMs) = ([], false, 0);
            }

            field = value;
        }
    } = SlotSet.Empty;

    /// <summary>
    /// The log time at which the first key expires, without skipped ones. <see cref="long.MaxValue"/> if there is none, and while it must
    /// come from the disk.
    /// </summary>
    public long NextMs => FindFirst() && _from != End ? BinaryPrimitives.ReadInt64BigEndian(_from) : long.MaxValue;

    /// <summary>False if certainly no key is left to take at this log time.</summary>
    public bool MayBeDue(long logTimeMs) => !FindFirst() || (_from != End && NextMs <= logTimeMs);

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
            _isFromExact &= !entry.SequenceEqual(_from);
        }

        if (newMs != 0)
        {
            BinaryPrimitives.WriteInt64BigEndian(entry, newMs);
            entries.Add(entry);

            // An entry before the search position becomes the next one, unless it lies among the skipped entries and would be skipped too.
            if (entry.SequenceCompareTo(_from) < 0 && !(newMs <= _skippedMs && Held.Contains(Slot.Of(key))))
            {
                (_from, _isFromExact) = (entry.ToArray(), true);
            }
        }
    }

    /// <summary>
    /// Removes and returns the first keys that have expired and are neither held nor locked. Stops early if the index must be read from the
    /// disk.
    /// </summary>
    /// <remarks>
    /// A <em>garbage record</em> stands for all pages of a deleted collection, which are removed with it. That is much work, so the list
    /// ends after the first such record.
    /// </remarks>
    public List<byte[]> Take(long logTimeMs, int limit)
    {
        var keys = new List<byte[]>();
        while (keys.Count < limit && !HiddenKeys.Is(HiddenKind.Garbage, keys.LastOrDefault()) && FindFirst() && MayBeDue(logTimeMs))
        {
            var key = _from[sizeof(long)..];
            if (IsLocked(key))
            {
                _hasSkippedLocked = true;
            }
            else if (Held.IsEmpty || !Held.Contains(Slot.Of(key)))
            {
                entries.Delete(_from);
                keys.Add(key);
            }
            else
            {
                _skippedMs = Math.Max(_skippedMs, NextMs);
            }

            // The entry with a zero byte appended is the smallest possible entry after it.
            (_from, _isFromExact) = ([.. _from, 0], false);
        }

        return keys;
    }

    /// <summary>Tells the index that some keys are no longer locked, so that skipped keys are examined again.</summary>
    public void Unlocked()
    {
        if (_hasSkippedLocked)
        {
            (_from, _isFromExact, _skippedMs, _hasSkippedLocked) = ([], false, 0, false);
        }
    }

    /// <summary>
    /// Makes <see cref="NextMs"/> exact. False if it has requested entries from the disk. It moves the search position to the next entry.
    /// </summary>
    public bool FindFirst()
    {
        if (!_isFromExact)
        {
            var first = new KeysOf(1);
            var firstOnDisk = entries.Count == 0 ? null : entries.VisitKnown([], _from, ref first);
            (_from, _isFromExact) = (firstOnDisk ?? first.Keys.FirstOrDefault(End), firstOnDisk is null);
        }

        return _isFromExact;
    }
}
