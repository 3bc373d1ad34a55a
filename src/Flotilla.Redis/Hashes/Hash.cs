using Flotilla.Data;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.Hashes;

/// <summary>
/// A Redis hash during one command, in either of its two storage forms. Exactly one of <c>small</c> and <c>large</c> is set.
/// <para>A hash is stored as one value (a <see cref="HashValue"/>) while it fits into the size limit of values, because other protocols can
/// then show it as JSON. Beyond that limit it becomes a B+tree (a <see cref="Collection"/>). It is converted back once it has shrunk to
/// three quarters of the limit.</para>
/// </summary>
internal readonly struct Hash(DataRun call, HashValue? small, Collection? large, long expiresAtMs)
{
    private readonly long _storedBytes = small?.EncodedBytes ?? 0;

    /// <summary>The collection that stores a large hash; null if the hash is stored as one value.</summary>
    public Collection? Large => large;

    public long Count => small?.Count ?? large!.Count;

    public IEnumerable<HashField> Fields => small?.Fields ?? large!.Read(0, large.Count).Select(FieldOf);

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
        return value is null && collection is null ? null : new Hash(call, value, collection, record.ExpiresAtMs);
    }

    public static HashField FieldOf(Element element) => new(Members.NameOf(element.Key), element.Value);

    /// <summary>Prefetches the pages of the fields that are named by the arguments after the key.</summary>
    public void Expect(int step)
    {
        if (large is not null && call.Count > 2 + step)
        {
            _ = Members.Expect(call, large, 2, step);
        }
    }

    /// <summary>The value of a field; null if there is none.</summary>
    public ReadOnlyMemory<byte>? Find(ReadOnlyMemory<byte> name)
    {
        if (large is null)
        {
            return small!.Find(name);
        }

        return large.TryGet(Members.KeyOf(name), out var value) ? value : default(ReadOnlyMemory<byte>?);
    }

    /// <summary>Changes or adds a field. True if it was added.</summary>
    public bool Set(ReadOnlyMemory<byte> name, ReadOnlyMemory<byte> value) =>
        small?.Set(name, value) ?? large!.Set(Members.KeyOf(name), value.Span);

    /// <summary>Removes a field. False if there is none.</summary>
    public bool Remove(ReadOnlyMemory<byte> name) => small?.Remove(name) ?? large!.Remove(Members.KeyOf(name));

    /// <summary>See <see cref="Picks.Of"/>.</summary>
    public List<HashField> Pick(long count)
    {
        if (large is not null)
        {
            return Picks.Of(call, large, count).ConvertAll(FieldOf);
        }

        var all = Fields.ToList();
        return count >= all.Count || all.Count == 0 ? all : Picks.Indexes(call, all.Count, count).ConvertAll(index => all[(int)index]);
    }

    /// <summary>Writes the changes under the first argument, in the form that suits the new size.</summary>
    public bool TrySave()
    {
        if (small is null)
        {
            ShrinkIfSmall(large!);
        }
        else if (small.Count == 0)
        {
            call.Writable.Remove(call[1]);
        }
        else if (call.Records.HasCollections && small.EncodedBytes > Math.Max(call.Writable.MaxValueBytes, _storedBytes))
        {
            // Convert to a tree. The sort is not charged to the command's work limit: a hash of very many short fields would exceed
            // that limit, and could then never grow.
            var elements = Fields.Select(static field => new Element(Members.KeyOf(field.Name), field.Value)).ToList();
            call.Create(1, RecordType.Hash, expiresAtMs).Append(Members.Sort(elements));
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

    private void ShrinkIfSmall(Collection collection)
    {
        // The tree stores a 4-byte hash before each name, which a single value does not need.
        var bytesAsValue = collection.Bytes - (Count * sizeof(uint));
        if (Count > 0 && bytesAsValue <= call.Writable.MaxValueBytes / 4 * 3)
        {
            var value = HashValue.Encode(Fields);
            _ = call.Create(1, RecordType.Hash); // Drops the pages and their changes.
            call.Writable.Put(call[1], value, expiresAtMs);
        }
    }
}
