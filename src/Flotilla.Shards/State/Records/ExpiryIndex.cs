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

    private const int SmallBytes = 256;

    private static readonly byte[] End = [byte.MaxValue];

    private byte[] _from = []; // The search for the next key starts here. All lower entries have been skipped.
    private bool _isAtFirst; // _from is an entry, or the end.
    private long _skippedMs; // the time of the last skipped entry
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
            if (_skippedMs > 0 && !field.Except(value).IsEmpty)
            {
                (_from, _isAtFirst, _skippedMs) = ([], false, 0);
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
        var entry = length <= SmallBytes ? stackalloc byte[length] : new byte[length];
        key.CopyTo(entry[sizeof(long)..]);
        if (oldMs != 0)
        {
            BinaryPrimitives.WriteInt64BigEndian(entry, oldMs);
            entries.Delete(entry);
            _isAtFirst &= !entry.SequenceEqual(_from);
        }

        if (newMs != 0)
        {
            BinaryPrimitives.WriteInt64BigEndian(entry, newMs);
            entries.Add(entry);
            if (entry.SequenceCompareTo(_from) < 0 && !(newMs <= _skippedMs && Held.Contains(Slot.Of(key))))
            {
                (_from, _isAtFirst) = (entry.ToArray(), true);
            }
        }
    }

    /// <summary>
    /// Removes and returns the first keys that have expired and are neither held nor locked. Stops early if the index must be read from the
    /// disk.
    /// </summary>
    /// <remarks>The list ends at the first garbage record, because that record stands for all the pages that are removed with it.</remarks>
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

            (_from, _isAtFirst) = ([.. _from, 0], false);
        }

        return keys;
    }

    /// <summary>Tells the index that some keys are no longer locked, so that skipped keys are examined again.</summary>
    public void Unlocked()
    {
        if (_hasSkippedLocked)
        {
            (_from, _isAtFirst, _skippedMs, _hasSkippedLocked) = ([], false, 0, false);
        }
    }

    /// <summary>Makes <see cref="NextMs"/> exact. False if it has requested entries from the disk.</summary>
    public bool FindFirst()
    {
        if (!_isAtFirst)
        {
            var first = new KeysOf(1);
            var unknown = entries.Count == 0 ? null : entries.VisitKnown([], _from, ref first);
            (_from, _isAtFirst) = (unknown ?? first.Keys.FirstOrDefault(End), unknown is null);
        }

        return _isAtFirst;
    }
}
