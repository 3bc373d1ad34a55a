using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards;

/// <summary>
/// A store that keeps a running checksum of the applied entries and of the changes that they made to it. Replicas compare it
/// (<c>Raft.Checksums.cs</c>). Its cost depends on what is written, not on what is stored.
/// </summary>
/// <remarks>
/// Snapshots contain the checksum, and releases compare theirs. So it is a format: if an entry gives another checksum than before, even
/// with the same results for clients, that needs a format level.
/// </remarks>
/// <param name="store">The records.</param>
/// <param name="checksum">The checksum after the last applied entry; 0 for none.</param>
internal sealed class ChecksummedStore(IRecordStore store, ulong checksum) : IRecordStore
{
    // A sum, so that the order of changes within an entry does not count.
    private ulong _changes;

    /// <summary>The checksum after the last entry; 0 until an entry counts.</summary>
    public ulong Checksum { get; private set; } = checksum;

    /// <inheritdoc/>
    public long Count => store.Count;

    /// <inheritdoc/>
    public long Bytes => store.Bytes;

    /// <summary>An entry is applied completely.</summary>
    /// <param name="entry">The entry.</param>
    /// <param name="logTimeMs">The log time after it.</param>
    /// <param name="counts">Whether the log has reached the format level of checksums.</param>
    public void EndEntry(in Entry entry, long logTimeMs, bool counts)
    {
        if (counts)
        {
            var hash = new StableHash(Checksum);
            hash.Add(entry.Term.Value);
            hash.Add(((ulong)entry.Kind << 32) | Crc32C.Compute(0, entry.Payload.Span));
            hash.Add(_changes);
            hash.Add((ulong)logTimeMs);

            // These also show most differences from before the first checksum.
            hash.Add((ulong)Count);
            hash.Add((ulong)Bytes);
            Checksum = Math.Max(hash.Value, 1);
        }

        _changes = 0;
    }

    /// <inheritdoc/>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        Note(key, value, version, expiresAtMs); // First, since the spans may be of the store.
        store.Put(key, value, version, expiresAtMs);
    }

    /// <inheritdoc/>
    public void PutKept(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiresAtMs)
    {
        Note(key, value.Span, version, expiresAtMs);
        store.PutKept(key, value, version, expiresAtMs);
    }

    /// <inheritdoc/>
    public bool Remove(ReadOnlySpan<byte> key)
    {
        var change = StableHash.Mix(Crc32C.Compute(0, key));
        var existed = store.Remove(key);
        _changes += existed ? change : 0;
        return existed;
    }

    /// <inheritdoc/>
    public void Clear() => store.Clear();

    /// <inheritdoc/>
    public IRecordView Snapshot() => store.Snapshot();

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record) => store.TryGet(key, out record);

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => store.Visit(from, ref visitor);

    /// <inheritdoc/>
    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => store.VisitPrefix(prefix, from, ref visitor);

    /// <inheritdoc/>
    public void VisitChanges<TVisitor>(IRecordView older, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IChangeVisitor => store.VisitChanges(older, from, ref visitor);

    private void Note(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        var hash = new StableHash(((ulong)Crc32C.Compute(0, key) << 32) | Crc32C.Compute(0, value));
        hash.Add(((ulong)version.SlotEpoch << 32) | version.ModeEpoch);
        hash.Add(version.Counter);
        hash.Add(version.Sub);
        hash.Add((ulong)expiresAtMs);
        _changes += hash.Value;
    }
}
