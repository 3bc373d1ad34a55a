using System.Numerics;
using Flotilla.Data;
using Flotilla.Registers.Overlays;
using Flotilla.Topology;

namespace Flotilla.Registers.Scanning;

/// <summary>The newest item of a key that was read, and the voters that are known to have exactly this item on disk.</summary>
internal readonly record struct Newest(Item Item, ulong Holders);

/// <summary>
/// Builds one page of a range scan in a leaderless mode (quorum or async). In these modes the shard's <i>state</i> is frozen, and newer
/// writes are in the replicas' <i>overlays</i>. The page merges both in key order, and the newest item of each key counts. Tombstones,
/// expired values and keys in slots of other shards are left out.
/// </summary>
/// <remarks>
/// To <i>pass</i> a key is to examine it, whether or not it is shown. A step passes a limited number of keys, so that it is short even if
/// most keys are left out. Showing a key is a read, and so is leaving it out as absent. A quorum read may return only what a majority
/// holds, so <see cref="Extend"/> returns the items that must be written back first.
/// </remarks>
internal sealed class RangePage
{
    private const int RecordOverheadBytes = 96; // The overhead per record that pages also count in the modes with a log.

    private readonly RegisterOptions _options;
    private readonly ReadOnlyMemory<byte> _prefix;
    private readonly int _limit;
    private readonly int _maxBytes;
    private readonly List<Item> _items = [];
    private long _bytes;
    private bool _more; // The page is full, so more keys may follow.

    public RangePage(RegisterOptions options, ReadOnlyMemory<byte> from, ReadOnlyMemory<byte> prefix, int limit, int maxBytes)
    {
        _options = options;
        _prefix = prefix;
        _limit = Math.Clamp(limit, 1, options.MaxPageItems);
        _maxBytes = Math.Min(maxBytes, options.MaxPageBytes);
        Next = KeyOrder.Instance.Compare(from, prefix) > 0 ? from : prefix;
    }

    /// <summary>The prefix of all keys on the page.</summary>
    public ReadOnlyMemory<byte> Prefix => _prefix;

    /// <summary>Where to continue: all keys before this one have been passed.</summary>
    public ReadOnlyMemory<byte> Next { get; private set; }

    /// <summary>The page is complete.</summary>
    public bool IsDone { get; private set; }

    /// <summary>The number of overlay items that are needed: one more than fits, to find out whether there are more.</summary>
    public int Wanted => _limit - _items.Count + 1;

    /// <summary>The number of passed keys, so that scans can share the time.</summary>
    public int Passed { get; private set; }

    /// <summary>The answer, once the page is complete.</summary>
    public RegisterAnswer.Page Answer => new(_items, _more);

    /// <summary>
    /// Whether the next record of the state is in memory, or there is none, so that <see cref="Extend"/> can make progress. Otherwise this
    /// starts reading the next records from the disk.
    /// </summary>
    public bool Fetch(EpochTerms terms)
    {
        var visitor = new KeysOf(1);
        var firstKeyOnDisk = terms.State.VisitVisible(_prefix.Span, Next.Span, ref visitor);
        return firstKeyOnDisk is null;
    }

    /// <summary>Continues the page with items of the overlays.</summary>
    /// <param name="terms">The epoch in which they were read.</param>
    /// <param name="overlay">The newest item of each key from <see cref="Next"/> on, in the order of keys.</param>
    /// <param name="through">The last key that was read; null if the overlays were read to the end.</param>
    /// <param name="majority">The number of voters that must have an item on disk before it may be shown.</param>
    /// <param name="wallMs">The wall clock.</param>
    /// <returns>
    /// The items that must be stored on a majority before the page is answered: those that too few have, and expired ones.
    /// </returns>
    public List<Newest> Extend(EpochTerms terms, List<Newest> overlay, ReadOnlyMemory<byte>? through, int majority, long wallMs)
    {
        var walk = new Walk(this, terms, overlay, through, majority, wallMs);
        var visitor = new Visitor(walk);
        var firstKeyOnDisk = terms.State.VisitVisible(_prefix.Span, Next.Span, ref visitor);
        walk.Finish(firstKeyOnDisk);
        return walk.ToWriteBack;
    }

    /// <summary>Ends the page because it is full. More keys may follow.</summary>
    private void EndAsFull()
    {
        _more = true;
        IsDone = true;
    }

    private readonly struct Visitor(Walk walk) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs) =>
            walk.Pass(key, value, version, expiresAtMs);
    }

    /// <summary>Passes the keys of a range in the state and in the overlays together.</summary>
    private sealed class Walk(
        RangePage page,
        EpochTerms terms,
        List<Newest> overlay,
        ReadOnlyMemory<byte>? through,
        int majority,
        long wallMs)
    {
        private int _nextOverlay; // The index of the next overlay item.
        private int _passedInStep;
        private bool _stopped;

        public List<Newest> ToWriteBack { get; } = [];

        /// <summary>Passes a record of the state, and all overlay items up to it. Returns false to stop.</summary>
        public bool Pass(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            for (; _nextOverlay < overlay.Count && overlay[_nextOverlay].Item.Key.Span.SequenceCompareTo(key) < 0; _nextOverlay++)
            {
                if (!PassOverlayItem(overlay[_nextOverlay]))
                {
                    return false;
                }
            }

            if (through is { } end && key.SequenceCompareTo(end.Span) > 0)
            {
                return false;
            }

            // A record that had expired before the state was frozen does not exist.
            var exists = expiresAtMs == 0 || expiresAtMs > terms.StateTimeMs;
            if (_nextOverlay < overlay.Count && overlay[_nextOverlay].Item.Key.Span.SequenceEqual(key))
            {
                var overlayItem = overlay[_nextOverlay++];
                if (!exists || new Stamp(version, Expired: false) < overlayItem.Item.Stamp)
                {
                    return PassOverlayItem(overlayItem);
                }
            }

            if (!exists || !IsOwned(key))
            {
                return CountPassed(key);
            }

            var isExpired = expiresAtMs != 0 && wallMs >= expiresAtMs;
            if (page._items.Count == page._limit || (!isExpired && !HasCapacity(key.Length + value.Length)))
            {
                return Stop();
            }

            var stamp = new Stamp(version, Expired: false);
            if (isExpired)
            {
                ToWriteBack.Add(new Newest(Item.Gone(key.ToArray(), stamp with { Expired = true }), 0));
            }
            else
            {
                Add(Item.Of(key.ToArray(), stamp, value.ToArray(), expiresAtMs));
            }

            return CountPassed(key);
        }

        /// <summary>Passes the overlay items after the last record of the state.</summary>
        /// <param name="firstOnDisk">From this key on the state is not in memory; null if it was passed as far as needed.</param>
        public void Finish(byte[]? firstOnDisk)
        {
            bool IsInMemory(ReadOnlyMemory<byte> key) => firstOnDisk is null || key.Span.SequenceCompareTo(firstOnDisk) < 0;
            for (; !_stopped && _nextOverlay < overlay.Count; _nextOverlay++)
            {
                if (!IsInMemory(overlay[_nextOverlay].Item.Key) || !PassOverlayItem(overlay[_nextOverlay]))
                {
                    break;
                }
            }

            if (_stopped)
            {
                return;
            }

            var rangeEndsInMemory = through is { } lastKeyRead && IsInMemory(lastKeyRead);
            if (firstOnDisk is not null && !rangeEndsInMemory)
            {
                page.Next = firstOnDisk; // The state in memory ends before the range that was read from the overlays.
            }
            else if (through is not { } end)
            {
                page.IsDone = true; // Both the state and the overlays were passed to their ends.
            }
            else if (page._items.Count == page._limit)
            {
                page.EndAsFull();
            }
            else
            {
                page.Next = Successor(end.Span); // The page has space left, so the next range of the overlays must be read.
            }
        }

        /// <summary>Passes an item of the overlays. Returns false to stop.</summary>
        private bool PassOverlayItem(in Newest overlayItem)
        {
            var key = overlayItem.Item.Key.Span;
            if (!IsOwned(key))
            {
                return CountPassed(key);
            }

            var isExpired = overlayItem.Item.IsDue(wallMs);
            var isOnMajority = !isExpired && BitOperations.PopCount(overlayItem.Holders) >= majority;
            var isShown = !isExpired && !overlayItem.Item.IsGone;

            // The page does not cover keys after its end, so nothing has to be stored for them.
            var doesNotFit = isShown && !HasCapacity(key.Length + overlayItem.Item.Value.Length);
            if (doesNotFit || (page._items.Count == page._limit && !isOnMajority))
            {
                return Stop();
            }

            if (!isOnMajority)
            {
                ToWriteBack.Add(isExpired ? new Newest(overlayItem.Item.AsExpired(), 0) : overlayItem);
            }

            if (isShown)
            {
                Add(overlayItem.Item);
            }

            return CountPassed(key);
        }

        private bool IsOwned(ReadOnlySpan<byte> key) => terms.Slots[Slot.Of(key)].Value != 0;

        private bool HasCapacity(int bytes) =>
            page._items.Count < page._limit && (page._items.Count == 0 || page._bytes + bytes + RecordOverheadBytes <= page._maxBytes);

        private void Add(Item item)
        {
            page._items.Add(item);
            page._bytes += item.Key.Length + item.Value.Length + RecordOverheadBytes;
        }

        private bool Stop()
        {
            _stopped = true;
            page.EndAsFull();
            return false;
        }

        /// <summary>
        /// Counts a passed key. Returns false if this step has done enough, and the next step then continues after the key.
        /// </summary>
        private bool CountPassed(ReadOnlySpan<byte> key)
        {
            page.Passed++;
            _passedInStep++;
            if (_passedInStep < page._options.MaxKeysPassed && ToWriteBack.Count < page._options.MaxItems)
            {
                return true;
            }

            _stopped = true;
            page.Next = Successor(key);
            return false;
        }

        /// <summary>The smallest key after the given key: that key with a zero byte appended.</summary>
        private static byte[] Successor(ReadOnlySpan<byte> key)
        {
            var next = new byte[key.Length + 1];
            key.CopyTo(next);
            return next;
        }
    }
}
