using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;
using Page = Flotilla.Redis.Collections.Page;

namespace Flotilla.Redis.Hashes;

/// <summary>
/// A Redis hash during one command, in either of its two storage forms. Exactly one of <c>small</c> and <c>large</c> is set.
/// <para>A hash is stored as one value (a <see cref="HashValue"/>) while it fits into the size limit of values, because other protocols can
/// then show it as JSON. Beyond that limit it becomes a B+tree (a <see cref="Collection"/>). It is converted back once it has shrunk to
/// three quarters of the limit. A hash of any size becomes a B+tree when a field gets a TTL, and stays one unless it fits into a
/// page.</para>
/// <para>Expired fields may still be stored. All members of this type treat them as missing.</para>
/// </summary>
internal readonly struct Hash(DataRun call, HashValue? small, Collection? large, long expiresAtMs)
{
    private readonly long _storedBytes = small?.EncodedBytes ?? BytesAsValue(large!);

    /// <summary>The collection that stores a large hash; null if the hash is stored as one value.</summary>
    public Collection? Large => large;

    /// <summary>The expiry times of the fields; null if no field has had one during this command.</summary>
    public FieldExpiries? Expiries { get; private init; }

    public long Count => small?.Count ?? (StoredFields - ExpiredFields);

    public IEnumerable<HashField> Fields => small?.Fields ?? LiveAmong(large!.Read(0, StoredFields));

    private long StoredFields => Expiries?.StoredFields ?? large!.Count;

    private long ExpiredFields => Expiries?.CountExpired() ?? 0;

    /// <summary>Opens the hash under the first argument; an empty one if there is none.</summary>
    public static bool TryOpen(DataRun call, out Hash hash)
    {
        hash = default;
        if (!call.TryFind(1, RecordType.Hash, out var record))
        {
            return false;
        }

        var found = record is { } stored ? Of(call, call[1], in stored) : new Hash(call, HashValue.Empty(), null, 0);
        hash = found.GetValueOrDefault();
        return found is not null || call.FailAtLimit("ERR the record begins like a hash, but is none");
    }

    /// <summary>The hash in a record; null if it has none.</summary>
    public static Hash? Of(DataRun call, ReadOnlyMemory<byte> key, in Record record)
    {
        // At the format level of collections, stored hashes are known to be valid. Below that level, all fields are checked.
        var hasCollections = call.Records.HasCollections;
        var value = hasCollections ? HashValue.ReadHead(record.Value) : HashValue.Read(record.Value);
        var collection = value is null && hasCollections ? call.Open(key, RecordType.Hash) : null;
        var expiries = collection is { Head.IsEmpty: false } ? new FieldExpiries(call, collection) : null;
        return value is null && collection is null ? null : new Hash(call, value, collection, record.ExpiresAtMs) { Expiries = expiries };
    }

    public static HashField FieldOf(Element element) => new(Members.NameOf(element.Key), element.Value);

    /// <summary>Prefetches the pages of the fields that are named by the arguments after the key.</summary>
    public void Expect(int step)
    {
        if (large is not null && call.Count > 2 + step)
        {
            var keys = Members.Expect(call, large, 2, step);
            Expiries?.Expect(keys);
        }
    }

    /// <summary>Prefetches the pages of some fields, which may get a new expiry time.</summary>
    public void Expect(ReadOnlyMemory<byte>[] names, long? newTimeMs)
    {
        if (large is not null && names.Length > 1)
        {
            Members.RequireSearches(call, names.Length);
            var keys = Array.ConvertAll(names, Members.KeyOf);
            large.Expect(keys);
            Expiries?.Expect(keys, newTimeMs);
        }
    }

    /// <summary>The fields among some elements of the tree that have not expired.</summary>
    public IEnumerable<HashField> LiveAmong(IEnumerable<Element> elements) => Expiries is { } expiries && ExpiredFields > 0
        ? elements.Where(element => !expiries.HasExpired(element.Key.ToArray())).Select(FieldOf)
        : elements.Select(FieldOf);

    /// <summary>The value of a field; null if there is none.</summary>
    public ReadOnlyMemory<byte>? Find(ReadOnlyMemory<byte> name)
    {
        if (large is null)
        {
            return small!.Find(name);
        }

        var key = Members.KeyOf(name);
        return large.TryGet(key, out var value) && !HasExpired(key) ? value : default(ReadOnlyMemory<byte>?);
    }

    /// <summary>Changes or adds a field. True if it was added. The field loses its TTL, unless <c>keepsExpiry</c> is set.</summary>
    public bool Set(ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value, bool keepsExpiry = false)
    {
        if (large is null)
        {
            return small!.Set(name, value);
        }

        var key = Members.KeyOf(name);
        var hasExpired = HasExpired(key);
        if (hasExpired || !keepsExpiry)
        {
            _ = Expiries?.Clear(key);
        }

        return large.Set(key, value.Span) || hasExpired;
    }

    /// <summary>Removes a field. False if there is none.</summary>
    public bool Remove(ReadOnlyMemory<byte> name)
    {
        if (large is null)
        {
            return small!.Remove(name);
        }

        var key = Members.KeyOf(name);
        if (HasExpired(key))
        {
            return false;
        }

        _ = Expiries?.Clear(key);
        return large.Remove(key);
    }

    /// <summary>The log time at which an existing field expires; 0 for never.</summary>
    public long ExpiryOf(ReadOnlyMemory<byte> name) => Expiries?.TimeOf(Members.KeyOf(name)) ?? 0;

    /// <summary>Removes the TTL of an existing field. False if the field has none.</summary>
    public bool ClearExpiry(ReadOnlyMemory<byte> name) => Expiries?.Clear(Members.KeyOf(name)) == true;

    /// <summary>Gives an existing field an expiry time. The hash may change its form, so use only the result from now on.</summary>
    public Hash WithExpiry(ReadOnlyMemory<byte> name, long timeMs)
    {
        var tree = large ?? ToTree();
        var expiries = Expiries ?? new FieldExpiries(call, tree);
        expiries.Set(Members.KeyOf(name), timeMs);
        return new Hash(call, null, tree, expiresAtMs) { Expiries = expiries };
    }

    /// <summary>See <see cref="Picks.Of"/>.</summary>
    public List<HashField> Pick(long count)
    {
        if (large is not null)
        {
            return ExpiredFields > 0 ? PickLive(large, count) : Picks.Of(call, large, count).ConvertAll(FieldOf);
        }

        var all = Fields.ToList();
        return count >= all.Count || all.Count == 0 ? all : Picks.Indexes(call, all.Count, count).ConvertAll(index => all[(int)index]);
    }

    /// <summary>Writes the changes under the first argument, in the form that suits the new size.</summary>
    public bool TrySave()
    {
        if (small is null)
        {
            Expiries?.Save();
            ShrinkIfSmall(large!);
        }
        else if (small.Count == 0)
        {
            call.Writable.Remove(call[1]);
        }
        else if (call.Records.HasCollections && small.EncodedBytes > Math.Max(call.Writable.MaxValueBytes, _storedBytes))
        {
            _ = ToTree();
        }
        else if (call.TryFit(small.EncodedBytes, _storedBytes))
        {
            call.Writable.Put(call[1], small.Encode(), expiresAtMs);
        }
        else
        {
            return false;
        }

        return true;
    }

    // For a tree without TTLs. It stores a 4-byte hash before each name, which a single value does not need.
    private static long BytesAsValue(Collection tree) => tree.Bytes - (tree.Count * sizeof(uint));

    private bool HasExpired(byte[] key) => Expiries?.HasExpired(key) == true;

    // Draws stored fields until enough of them are live.
    private List<HashField> PickLive(Collection tree, long count)
    {
        if (count >= Count)
        {
            return [.. Fields];
        }

        var picked = new List<HashField>();
        var drawn = new HashSet<long>();
        while (picked.Count < Math.Abs(count))
        {
            var indexes = Picks.Indexes(call, StoredFields, count: picked.Count - Math.Abs(count));
            call.Spend(indexes.Count);
            indexes = indexes.FindAll(index => count < 0 || drawn.Add(index));
            tree.Expect(indexes);
            picked.AddRange(LiveAmong(indexes.Select(index => tree[index])));
        }

        return picked;
    }

    // The sort is not charged to the command's work limit: a hash of very many short fields would exceed that limit, and could then never
    // grow.
    private Collection ToTree()
    {
        var elements = Fields.Select(static field => new Element(Members.KeyOf(field.Name), field.Value)).ToList();
        var tree = call.Create(1, RecordType.Hash, expiresAtMs);
        tree.Append(Members.Sort(elements));
        return tree;
    }

    private void ShrinkIfSmall(Collection collection)
    {
        if (Expiries?.Count > 0)
        {
            return;
        }

        // A conversion rewrites the whole hash. Clients refresh a field with HSET and HEXPIRE, which must not convert it back and forth.
        var maxBytes = call.Writable.MaxValueBytes / 4 * 3;
        var isTreeForTtls = call.Records.Level >= FormatLevel.FieldExpiry && (Expiries is not null || _storedBytes <= maxBytes);
        if (Count > 0 && BytesAsValue(collection) <= (isTreeForTtls ? Math.Min(maxBytes, Page.FullBytes) : maxBytes))
        {
            var value = HashValue.Encode(Fields);
            _ = call.Create(1, RecordType.Hash); // Drops the pages and their changes.
            call.Writable.Put(call[1], value, expiresAtMs);
        }
    }
}
