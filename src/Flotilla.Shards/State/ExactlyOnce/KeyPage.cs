using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// A compact, append-only array of up to 512 idempotency keys with their stored results, in the order of their arrival. A key takes 48
/// bytes. A result that does not fit into these bytes is called <em>wide</em>, and takes 32 more in a second array.
/// <para>Keys in a page never change. So a snapshot only needs a reference to the page, and the number of its keys.</para>
/// </summary>
internal sealed class KeyPage
{
    /// <summary>
    /// The most keys of a page, as a power of two. They take 24 KiB, so that a page is no large object for the garbage collector.
    /// </summary>
    public const int Shift = 9;

    /// <summary>The most keys of a page.</summary>
    public const int MaxKeys = 1 << Shift;

    private const int MinWideCapacity = 4;

    private readonly Packed[] _keys;
    private WideResult[] _wide = [];
    private byte[]?[] _batches = []; // the results of batches, with the same indexes as _wide; may be shorter than _wide
    private int _wideCount;
    private long _baseMs; // expiry times are stored relative to this time

    /// <summary>An empty page.</summary>
    public KeyPage(int capacity)
    {
        _keys = new Packed[capacity];
    }

    private KeyPage(KeyPage page, long baseMs)
    {
        _keys = page._keys;
        _wide = page._wide;
        _batches = page._batches;
        _wideCount = page._wideCount;
        After = page.After;
        Id = page.Id;
        Count = page.Count;
        _baseMs = baseMs;
    }

    /// <summary>Identifies this page without keeping it in memory.</summary>
    public object Token { get; } = new();

    /// <summary>The next page in the queue (<see cref="KeyLane"/>); null for the last page.</summary>
    public KeyPage? After { get; set; }

    /// <summary>The page's number in the table, while it belongs to it.</summary>
    public int Id { get; set; }

    /// <summary>The number of keys.</summary>
    public int Count { get; private set; }

    /// <summary>The most keys that fit.</summary>
    public int Capacity => _keys.Length;

    /// <summary>Adds a key at the end. False if the page is full, or if the key expires too long before or after the first one.</summary>
    public bool TryAdd(in KeyRecord key)
    {
        if (Count == 0)
        {
            _baseMs = key.DueMs;
        }

        // All times are above 0, so their difference can't overflow.
        var relativeDueMs = key.DueMs - _baseMs;
        if (Count == _keys.Length || relativeDueMs is < int.MinValue or > int.MaxValue)
        {
            return false;
        }

        var isWide = IsWide(in key);
        _keys[Count] = new Packed
        {
            Name = new NameHalves((ulong)key.Name, (ulong)(key.Name >> 64)),
            Digest = key.Digest,
            CounterOrWideIndex = isWide ? (ulong)_wideCount : key.Version.Counter,
            SlotEpoch = key.Version.SlotEpoch,
            Sub = (uint)key.Version.Sub,
            DueMs = (int)relativeDueMs,
            Slot = key.Slot.Value,
            Code = (byte)key.Code,
            Flags = (byte)((isWide ? Packed.IsWide : 0) | (key.Number is null ? 0 : Packed.HasNumber)),
        };
        if (isWide)
        {
            AddWide(in key);
        }

        Count++;
        return true;
    }

    /// <summary>
    /// Whether a result needs extra space: it has a number, belongs to a batch, or has a version that does not fit into the 48 bytes.
    /// </summary>
    public static bool IsWide(in KeyRecord key) =>
        key.Number is not null || key.Batch is not null || key.Version.ModeEpoch != 0 || key.Version.Sub > uint.MaxValue;

    /// <summary>
    /// Returns a page with the same keys and later expiry times. The new page replaces this one, which must not change any more: the two
    /// share their memory, and snapshots may still use this one.
    /// </summary>
    public KeyPage Postponed(long byMs)
    {
        // Keys whose expiry times would overflow never expire in practice, so they keep their times.
        var wouldOverflow = _baseMs > long.MaxValue - int.MaxValue - byMs;
        return new(this, wouldOverflow ? _baseMs : _baseMs + byMs);
    }

    /// <summary>Whether the key at an offset has this name, which is the 128-bit hash by which a key is identified.</summary>
    public bool Is(int offset, UInt128 name)
    {
        ref readonly var stored = ref _keys[offset].Name;
        return stored.Low == (ulong)name && stored.High == (ulong)(name >> 64);
    }

    /// <summary>When a key expires.</summary>
    public long DueOf(int offset) => _baseMs + _keys[offset].DueMs;

    /// <summary>A key as it was added. Any thread may read keys that existed when a snapshot was taken.</summary>
    public KeyRecord this[int offset]
    {
        get
        {
            ref readonly var key = ref _keys[offset];
            var isWide = (key.Flags & Packed.IsWide) != 0;
            var wideIndex = (int)key.CounterOrWideIndex;
            var result = isWide
                ? _wide[wideIndex]
                : new WideResult(new Version(key.SlotEpoch, 0, key.CounterOrWideIndex, key.Sub), 0);
            return new KeyRecord(
                new UInt128(key.Name.High, key.Name.Low),
                key.Digest,
                new Slot(key.Slot),
                (ResultCode)key.Code,
                result.Version,
                (key.Flags & Packed.HasNumber) != 0 ? result.Number : null,
                _baseMs + key.DueMs)
            {
                Batch = isWide ? _batches.ElementAtOrDefault(wideIndex) : null,
            };
        }
    }

    private void AddWide(in KeyRecord key)
    {
        if (_wideCount == _wide.Length)
        {
            var doubled = Math.Max(MinWideCapacity, _wideCount * 2);
            Array.Resize(ref _wide, Math.Min(Capacity, doubled));
        }

        if (key.Batch is not null)
        {
            Array.Resize(ref _batches, _wide.Length);
            _batches[_wideCount] = key.Batch;
        }

        _wide[_wideCount] = new WideResult(key.Version, key.Number.GetValueOrDefault());
        _wideCount++;
    }

    private readonly record struct NameHalves(ulong Low, ulong High);

    private readonly record struct WideResult(Version Version, long Number);

    // 48 bytes, ordered without gaps
    private struct Packed
    {
        public const byte IsWide = 1;
        public const byte HasNumber = 2;

        public NameHalves Name;
        public ulong Digest;
        public ulong CounterOrWideIndex; // the version's counter; with the flag IsWide, the index into _wide instead
        public uint SlotEpoch;
        public uint Sub;
        public int DueMs; // relative to the page's first key
        public ushort Slot;
        public byte Code;
        public byte Flags;
    }
}
