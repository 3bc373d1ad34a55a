using System.Numerics;
using Flotilla.Data;
using Flotilla.Registers.Overlays;
using Flotilla.Topology;

namespace Flotilla.Registers.Scanning;

/// <summary>The newest item of a key that was read, and the voters that are known to have exactly this item on disk.</summary>
internal readonly record struct Newest(Item Item, ulong Holders);

/// <summary>
/// A page of a scan in progress. Merges items of the overlays over the state below. The newest item of each key counts.
/// Tombstones, expired values and slots of other shards are left out.
/// </summary>
/// <remarks>
/// It passes each key once, and stops after a limited number, so that no step takes long even if most keys are left out. Each key
/// on the page counts as a read, and so does each missing key. So <see cref="Extend"/> returns the items that must be stored on a
/// majority first.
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

    public RangePage(RegisterOptions options, ReadOnlyMemory<byte> from, ReadOnlyMemory<byte> prefix, int limit, int maxBytes)
    {
        (_options, _prefix) = (options, prefix);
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

    private bool _more;

    /// <summary>Whether <see cref="Extend"/> can pass a record of the state, or its end. If not, the next ones are requested.</summary>
    public bool Fetch(EpochTerms terms)
    {
        var first = new KeysOf(1);
        return terms.State.VisitVisible(_prefix.Span, Next.Span, ref first) is null;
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
        walk.Finish(terms.State.VisitVisible(_prefix.Span, Next.Span, ref visitor));
        return walk.ToSettle;
    }

    private void Cut()
    {
        (_more, IsDone) = (true, true);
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
        private int _at;
        private int _passed;
        private bool _stopped;

        public List<Newest> ToSettle { get; } = [];

        /// <summary>Passes a record of the state, and all overlay items up to it. Returns false to stop.</summary>
        public bool Pass(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            for (; _at < overlay.Count && overlay[_at].Item.Key.Span.SequenceCompareTo(key) < 0; _at++)
            {
                if (!PassHeld(overlay[_at]))
                {
                    return false;
                }
            }

            if (through is { } end && key.SequenceCompareTo(end.Span) > 0)
            {
                return false;
            }

            var isThere = expiresAtMs == 0 || expiresAtMs > terms.StateTimeMs;
            if (_at < overlay.Count && overlay[_at].Item.Key.Span.SequenceEqual(key))
            {
                var held = overlay[_at++];
                if (!isThere || new Stamp(version, Expired: false) < held.Item.Stamp)
                {
                    return PassHeld(held);
                }
            }

            if (!isThere || !IsOwned(key))
            {
                return GoesOn(key);
            }

            var isDue = expiresAtMs != 0 && wallMs >= expiresAtMs;
            if (page._items.Count == page._limit || (!isDue && !HasCapacity(key.Length + value.Length)))
            {
                return Stop();
            }

            var stamp = new Stamp(version, Expired: false);
            if (isDue)
            {
                ToSettle.Add(new Newest(Item.Gone(key.ToArray(), stamp with { Expired = true }), 0));
            }
            else
            {
                Add(Item.Of(key.ToArray(), stamp, value.ToArray(), expiresAtMs));
            }

            return GoesOn(key);
        }

        /// <summary>Passes the overlay items after the last record of the state.</summary>
        /// <param name="unknown">From this key on the state is not in memory; null if it was passed as far as needed.</param>
        public void Finish(byte[]? unknown)
        {
            bool IsKnown(ReadOnlyMemory<byte> key) => unknown is null || key.Span.SequenceCompareTo(unknown) < 0;
            for (; !_stopped && _at < overlay.Count; _at++)
            {
                if (!IsKnown(overlay[_at].Item.Key) || !PassHeld(overlay[_at]))
                {
                    break;
                }
            }

            if (_stopped)
            {
                return;
            }

            if (unknown is not null && (through is not { } last || !IsKnown(last)))
            {
                page.Next = unknown;
            }
            else if (through is not { } end)
            {
                page.IsDone = true;
            }
            else if (page._items.Count == page._limit)
            {
                page.Cut();
            }
            else
            {
                page.Next = Behind(end.Span);
            }
        }

        private bool PassHeld(in Newest held)
        {
            var key = held.Item.Key.Span;
            if (!IsOwned(key))
            {
                return GoesOn(key);
            }

            var isDue = held.Item.IsDue(wallMs);
            var isHeld = !isDue && BitOperations.PopCount(held.Holders) >= majority;
            var isShown = !isDue && !held.Item.IsGone;

            // The page does not cover keys after its end, so nothing has to be stored for them.
            if ((isShown && !HasCapacity(key.Length + held.Item.Value.Length)) || (page._items.Count == page._limit && !isHeld))
            {
                return Stop();
            }

            if (!isHeld)
            {
                ToSettle.Add(isDue ? new Newest(held.Item.AsExpired(), 0) : held);
            }

            if (isShown)
            {
                Add(held.Item);
            }

            return GoesOn(key);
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
            page.Cut();
            return false;
        }

        // Counts a passed key. Stops after a limited number, and continues after it in the next step.
        private bool GoesOn(ReadOnlySpan<byte> key)
        {
            page.Passed++;
            if (++_passed < page._options.MaxKeysPassed && ToSettle.Count < page._options.MaxItems)
            {
                return true;
            }

            _stopped = true;
            page.Next = Behind(key);
            return false;
        }

        private static byte[] Behind(ReadOnlySpan<byte> key)
        {
            var next = new byte[key.Length + 1];
            key.CopyTo(next);
            return next;
        }
    }
}
