using Flotilla.Data;

namespace Flotilla.Registers.Overlays;

/// <summary>
/// One replica's store for the writes of a leaderless mode (quorum or async). While such a mode is active, the shard's state is frozen, and
/// the overlay on top of it holds the newest item (value or tombstone) of each key written since.
/// <para>The overlay is in memory, and the disk holds the same data as <see cref="RegisterRecord.Held"/> records. A <i>persist</i> is a
/// numbered write of such records. An item is replaced only by one with a higher <i>stamp</i> (version), so repeated, late and reordered
/// items change nothing.</para>
/// </summary>
/// <remarks>
/// Uses the copy-on-write tree, so a checkpoint copies no items. In the tree each value starts with a byte of
/// flags. Not thread-safe.
/// </remarks>
public sealed class Overlay
{
    private const byte GoneFlag = 1;
    private const byte ExpiredFlag = 2;
    private const int MaxDigestedReplies = 4; // Digests cover at most this many times the items of one reply.

    private readonly BTree _items = new();

    // The keys whose items are not durable yet, each with its persist: by key for lookups, and in the order of the persists for removal.
    private readonly SortedDictionary<ReadOnlyMemory<byte>, ulong> _unsynced = new(KeyOrder.Instance);
    private readonly Queue<(ulong Number, ReadOnlyMemory<byte> Key)> _syncing = new();
    private byte[] _scratch = [];

    /// <summary>The number of keys, including tombstones.</summary>
    public long Count => _items.Count;

    /// <summary>The bytes of all keys and values.</summary>
    public long Bytes => _items.Bytes;

    /// <summary>The highest counter in a version of the overlay. Clocks start above it.</summary>
    public ulong HighestCounter { get; private set; }

    /// <summary>The digests of the slots; null until <see cref="KeepDigests"/>.</summary>
    public SlotDigests? Digests { get; private set; }

    /// <summary>The stamp of a key; none if the key is not in the overlay.</summary>
    public Stamp StampOf(ReadOnlySpan<byte> key) => _items.TryGet(key, out var record) ? StampOf(in record) : Stamp.None;

    /// <summary>The item of a key, with a copy of its value. Returns false if the key is not in the overlay.</summary>
    public bool TryGet(ReadOnlyMemory<byte> key, out Item item)
    {
        var found = _items.TryGet(key.Span, out var record);
        item = found ? ItemOf(key, record.Value.Span, record.Version, record.ExpiresAtMs) : default;
        return found;
    }

    /// <summary>Stores an item. Returns false, without a change, if the overlay has the same or a newer one.</summary>
    /// <param name="item">The item.</param>
    /// <param name="number">The persist that will make the item durable; 0 if it already is.</param>
    public bool Put(in Item item, ulong number)
    {
        var key = item.Key.Span;
        var before = StampOf(key);
        if (item.Stamp <= before)
        {
            return false;
        }

        var length = 1 + item.Value.Length; // The byte of flags, and then the value.
        if (_scratch.Length < length)
        {
            _scratch = new byte[Math.Max(256, length)];
        }

        _scratch[0] = (byte)((item.IsGone ? GoneFlag : 0) | (item.Stamp.Expired ? ExpiredFlag : 0));
        item.Value.Span.CopyTo(_scratch.AsSpan(1));
        _items.Put(key, _scratch.AsSpan(0, length), item.Stamp.Version, item.ExpiresAtMs);
        HighestCounter = Math.Max(HighestCounter, item.Stamp.Version.Counter);
        Digests?.Changed(key, before, item.Stamp);
        if (number != 0)
        {
            _unsynced[item.Key] = number;
            _syncing.Enqueue((number, item.Key));
        }

        return true;
    }

    /// <summary>The persist that makes the stored item of a key durable; 0 if it already is.</summary>
    public ulong UnsyncedIn(ReadOnlyMemory<byte> key) => _unsynced.GetValueOrDefault(key);

    /// <summary>All persists up to this one are durable.</summary>
    public void Synced(ulong number)
    {
        while (_syncing.TryPeek(out var first) && first.Number <= number)
        {
            _ = _syncing.Dequeue();
            if (_unsynced.TryGetValue(first.Key, out var newest) && newest <= number)
            {
                _ = _unsynced.Remove(first.Key);
            }
        }
    }

    /// <summary>Creates the digests of the slots, and updates them from then on. Takes time linear in the number of keys.</summary>
    public void KeepDigests()
    {
        if (Digests is null)
        {
            var digests = new SlotDigests();
            var visitor = new DigestFiller(digests);
            _items.Visit([], ref visitor);
            Digests = digests;
        }
    }

    /// <summary>Reads items in the order of keys, starting after <paramref name="after"/>.</summary>
    /// <param name="after">Any key; empty to start with the first one.</param>
    /// <param name="maxItems">The maximum number of items.</param>
    /// <param name="maxBytes">Stops once the items have this size. Reads at least one.</param>
    /// <param name="into">Receives the items.</param>
    /// <returns>True if there are no more items.</returns>
    public bool Read(ReadOnlySpan<byte> after, int maxItems, int maxBytes, List<Item> into) =>
        Read(_items, after, maxItems, maxBytes, into);

    /// <summary>
    /// Reads the items that a merging leader may lack. <paramref name="known"/> has digests of the leader's items in a key range, by groups
    /// of keys. Only keys of that range whose group differs here are read; all keys if it is null. The other parameters and the result are
    /// those of <see cref="Read(ReadOnlySpan{byte}, int, int, List{Item})"/>.
    /// </summary>
    public bool Read(ReadOnlySpan<byte> after, StretchDigests? known, int maxItems, int maxBytes, List<Item> into)
    {
        if (known is null)
        {
            return Read(after, maxItems, maxBytes, into);
        }

        // If the overlay has far more items in the range than the leader can have read, the leader lacks most of them. Then the digests are
        // not worth finishing, and all groups count as different.
        var digester = new Digester(after.ToArray(), new StretchDigests(known.Through), MaxDigestedReplies * maxItems);
        _items.Visit(after, ref digester);
        var differingGroups = digester.HasGivenUp ? ulong.MaxValue : known.DifferFrom(digester.Digests); // one bit for each group
        if (differingGroups == 0)
        {
            return true;
        }

        var visitor = new Reader(after.ToArray(), maxItems, maxBytes, into, known, differingGroups);
        _items.Visit(after, ref visitor);
        return !visitor.IsFull;
    }

    /// <summary>
    /// As <see cref="Read(ReadOnlySpan{byte}, int, int, List{Item})"/>, from a <see cref="Snapshot"/>. Works on any thread.
    /// </summary>
    public static bool Read(IRecordView snapshot, ReadOnlySpan<byte> after, int maxItems, int maxBytes, List<Item> into)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        var visitor = new Reader(after.ToArray(), maxItems, maxBytes, into);
        snapshot.Visit(after, ref visitor);
        return !visitor.IsFull;
    }

    /// <summary>Reads items in the order of keys from <paramref name="from"/> on, if they start with
    /// <paramref name="prefix"/>.</summary>
    /// <param name="from">Any key; empty for the beginning.</param>
    /// <param name="prefix">Empty for all keys.</param>
    /// <param name="maxItems">The maximum number of items.</param>
    /// <param name="maxBytes">Stops once the items have this size. Reads at least one.</param>
    /// <param name="into">Receives the items.</param>
    /// <param name="number">The persist that makes all of them durable; 0 if they already are.</param>
    /// <returns>True if there are no more items.</returns>
    public bool Read(ReadOnlySpan<byte> from, ReadOnlySpan<byte> prefix, int maxItems, int maxBytes, List<Item> into, out ulong number)
    {
        ArgumentNullException.ThrowIfNull(into);
        var visitor = new Reader([], maxItems, maxBytes, into);
        _items.VisitPrefix(prefix, from, ref visitor);
        number = 0;
        for (var i = 0; _unsynced.Count > 0 && i < into.Count; i++)
        {
            number = Math.Max(number, UnsyncedIn(into[i].Key));
        }

        return !visitor.IsFull;
    }

    /// <summary>An immutable view of all items, for a checkpoint. <see cref="Load"/> reads it.</summary>
    public IRecordView Snapshot() => _items.Snapshot();

    /// <summary>Adds the items of a checkpoint, which are durable.</summary>
    public void Load(IRecordView snapshot)
    {
        ArgumentNullException.ThrowIfNull(snapshot);
        var visitor = new Loader(this);
        snapshot.Visit([], ref visitor);
    }

    private static Stamp StampOf(in Record record) => new(record.Version, (record.Value.Span[0] & ExpiredFlag) != 0);

    private static Item ItemOf(ReadOnlyMemory<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
    {
        var flags = value[0];
        return new Item(key, new Stamp(version, (flags & ExpiredFlag) != 0), (flags & GoneFlag) != 0, value[1..].ToArray(), expiresAtMs);
    }

    /// <summary>Adds every visited item to the slot digests.</summary>
    private readonly struct DigestFiller(SlotDigests digests) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            digests.Changed(key, Stamp.None, new Stamp(version, (value[0] & ExpiredFlag) != 0));
            return true;
        }
    }

    /// <summary>Copies every visited item into an overlay.</summary>
    private readonly struct Loader(Overlay overlay) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            _ = overlay.Put(ItemOf(key.ToArray(), value, version, expiresAtMs), 0);
            return true;
        }
    }

    /// <summary>Computes the digests of a key range, and gives up if the range has too many items.</summary>
    private struct Digester(byte[] after, StretchDigests digests, int maxItems) : IRecordVisitor
    {
        private int _items;

        public readonly StretchDigests Digests => digests;

        public bool HasGivenUp { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            if (after.Length > 0 && key.SequenceEqual(after))
            {
                return true;
            }

            if (digests.EndsBefore(key))
            {
                return false;
            }

            if (_items >= maxItems)
            {
                HasGivenUp = true;
                return false;
            }

            digests.Add(key, new Stamp(version, (value[0] & ExpiredFlag) != 0));
            _items++;
            return true;
        }
    }

    /// <summary>
    /// Collects items up to the limits. With <c>known</c>, it collects only keys in that range and in the bit mask <c>groups</c>.
    /// </summary>
    private struct Reader(
        byte[] after,
        int maxItems,
        int maxBytes,
        List<Item> into,
        StretchDigests? known = null,
        ulong groups = 0) : IRecordVisitor
    {
        private int _items;
        private int _bytes;

        public bool IsFull { get; private set; }

        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Data.Version version, long expiresAtMs)
        {
            if (after.Length > 0 && key.SequenceEqual(after))
            {
                return true;
            }

            if (known is not null && known.EndsBefore(key))
            {
                return false;
            }

            if (known is not null && !StretchDigests.IsIn(groups, key))
            {
                return true;
            }

            if (_items >= maxItems || _bytes >= maxBytes)
            {
                IsFull = true;
                return false;
            }

            var item = ItemOf(key.ToArray(), value, version, expiresAtMs);
            into.Add(item);
            _items++;
            _bytes += item.Cost;
            return true;
        }
    }
}

/// <summary>Orders keys as trees do: bytewise, unsigned, and a prefix before longer keys.</summary>
internal sealed class KeyOrder : IComparer<ReadOnlyMemory<byte>>
{
    public static readonly KeyOrder Instance = new();

    public int Compare(ReadOnlyMemory<byte> x, ReadOnlyMemory<byte> y) => x.Span.SequenceCompareTo(y.Span);
}
