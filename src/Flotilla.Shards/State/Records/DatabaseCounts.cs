using System.Runtime.InteropServices;
using System.Text;
using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Topology;

namespace Flotilla.Shards.State.Records;

/// <summary>
/// Counts the records and bytes of each Redis database in a replica, so that their sizes are known without a scan. A database is a key
/// prefix within one slot. The <em>numbered</em> databases are 1 to 15; all others have names that clients choose.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>Any client can invent databases. So beyond <see cref="MaxCounted"/>, only numbered ones get a count of their own. The
/// others share one for each slot.</item>
/// <item>A database gets its own count only with its first record, or that count would miss the earlier records. A record is known to be
/// the first only while the shared count of its slot is zero.</item>
/// <item>Replicas may differ in which databases they count. So no result of a log entry may depend on that.</item>
/// </list>
/// </remarks>
internal sealed class DatabaseCounts
{
    public const int MaxCounted = 1024;

    /// <summary>The most databases of a shard in status documents and reports.</summary>
    public const int MaxShown = 64;

    private readonly Dictionary<string, (Slot Slot, RecordCount Count)> _ownCounts = new(StringComparer.Ordinal);
    private readonly Dictionary<Slot, RecordCount> _sharedCounts = [];

    /// <summary>The records of all databases, also in slots that the shard does not own.</summary>
    public RecordCount Total { get; private set; }

    /// <summary>Counts the change of a record, if it belongs to a database.</summary>
    public void Add(Slot slot, ReadOnlySpan<byte> key, RecordCount change)
    {
        if (change != default && NameIn(key) is { IsEmpty: false } bytes)
        {
            Span<char> name = stackalloc char[bytes.Length];
            Encoding.ASCII.GetChars(bytes, name);
            var usesOwnCount = _ownCounts.GetAlternateLookup<ReadOnlySpan<char>>().ContainsKey(name) || MayGetOwnCount(slot, name);
            AddTo(slot, usesOwnCount ? name : [], change);
        }
    }

    /// <summary>The records of the database with a prefix; null if only a scan can tell.</summary>
    public long? KeysOf(ReadOnlySpan<byte> prefix)
    {
        var name = Encoding.ASCII.GetString(NameIn(prefix));
        if (_ownCounts.TryGetValue(name, out var own))
        {
            return own.Count.Keys;
        }

        var mayBeInSharedCount = !IsNumbered(name) && _sharedCounts.ContainsKey(Slot.Of(prefix));
        return mayBeInSharedCount ? null : 0;
    }

    /// <summary>The records of all databases in some slots.</summary>
    public long KeysIn(SlotSet slots) =>
        All.Where(database => slots.Contains(database.Slot)).Sum(static database => database.Count.Keys);

    /// <summary>The numbered databases in some slots, and the largest others.</summary>
    public DatabaseSize[] Shown(SlotSet slots)
    {
        if (_ownCounts.Count == 0)
        {
            return [];
        }

        var sizes = _ownCounts
            .Where(database => database.Value.Count.Keys > 0 && slots.Contains(database.Value.Slot))
            .Select(static database => new DatabaseSize(database.Key, database.Value.Count));
        var numberedFirst = sizes.OrderByDescending(static size => IsNumbered(size.Name)).ThenByDescending(static size => size.Count.Bytes);
        return [.. numberedFirst.Take(MaxShown)];
    }

    /// <summary>Encodes all counts for a checkpoint (<c>Head</c>).</summary>
    public void Write(EncodedWriter to)
    {
        foreach (var (name, slot, count) in All)
        {
            to.Varint(slot.Value);
            to.Bytes(Encoding.ASCII.GetBytes(name));
            to.Varint((ulong)count.Keys);
            to.Varint((ulong)count.Expiring);
            to.Varint((ulong)count.Bytes);
        }
    }

    /// <summary>Adds what <see cref="Write"/> has encoded, up to the end.</summary>
    public void Read(ref EncodedReader<MalformedImageException> from)
    {
        while (from.Remaining > 0)
        {
            var slot = new Slot((ushort)from.Varint(Slot.Count - 1));
            var name = Encoding.ASCII.GetString(from.Bytes().Span);
            var keys = (long)from.Varint(long.MaxValue);
            var expiring = (long)from.Varint(long.MaxValue);
            var bytes = (long)from.Varint(long.MaxValue);
            AddTo(slot, name, new RecordCount(keys, expiring, bytes));
        }
    }

    // All counts. The shared count of a slot has an empty name.
    private IEnumerable<(string Name, Slot Slot, RecordCount Count)> All =>
        _ownCounts.Select(static database => (database.Key, database.Value.Slot, database.Value.Count))
            .Concat(_sharedCounts.Select(static database => ("", database.Key, database.Value)));

    // The database's name, which stands between the marker and the closing brace of the key's prefix; empty if the key is in no database.
    private static ReadOnlySpan<byte> NameIn(ReadOnlySpan<byte> key)
    {
        var prefixLength = RedisDatabase.PrefixLength(key);
        return prefixLength > 0 ? key[RedisDatabase.Mark.Length..(prefixLength - 1)] : [];
    }

    // Whether the name is "1" to "9", or "10" to "15".
    private static bool IsNumbered(ReadOnlySpan<char> name) => name is [>= '1' and <= '9'] or ['1', >= '0' and <= '5'];

    private bool MayGetOwnCount(Slot slot, ReadOnlySpan<char> name) =>
        IsNumbered(name) || (_ownCounts.Count < MaxCounted && !_sharedCounts.ContainsKey(slot));

    // An empty name means the shared count of the slot.
    private void AddTo(Slot slot, ReadOnlySpan<char> name, RecordCount change)
    {
        Total = Total.Plus(change);
        if (name.IsEmpty)
        {
            var shared = _sharedCounts.GetValueOrDefault(slot).Plus(change);
            _sharedCounts[slot] = shared;
            if (shared == default)
            {
                _sharedCounts.Remove(slot);
            }

            return;
        }

        var byName = _ownCounts.GetAlternateLookup<ReadOnlySpan<char>>();
        ref var own = ref CollectionsMarshal.GetValueRefOrAddDefault(byName, name, out _);
        own = (slot, own.Count.Plus(change));
        if (own.Count == default)
        {
            byName.Remove(name);
        }
    }
}
