using Flotilla.Data;
using Flotilla.Data.Cache;
using Flotilla.Raft;
using Flotilla.Shards.Moves;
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
    /// <summary>How many records or commands are fetched together, so that their reads overlap.</summary>
    public const int FetchedTogether = 32;

    private IRecordStore _records = store;

    // A sum, so that the order of changes within an entry does not count.
    private ulong _changes;

    /// <summary>The checksum after the last entry; 0 until an entry counts.</summary>
    public ulong Checksum { get; private set; } = checksum;

    /// <inheritdoc/>
    public long Count => _records.Count;

    /// <inheritdoc/>
    public long Bytes => _records.Bytes;

    /// <summary>The live records, for a reader that keeps them through <see cref="Clear"/>.</summary>
    public IRecordView Live => _records;

    /// <summary>The bytes of replaced and removed values that moves have read so far.</summary>
    public long DigestedBytes { get; private set; }

    /// <summary>The store, if it is a cache.</summary>
    public RecordCache? Cache => _records as RecordCache;

    /// <summary>The records were dropped, so none can be fetched.</summary>
    public bool IsCleared { get; private set; }

    /// <summary>The moves that this replica drives. They hear of every change. Not part of the state.</summary>
    public List<MovingRecords> Moving { get; } = [];

    /// <inheritdoc/>
    public bool Fetch(ReadOnlySpan<byte> key) => Cache?.Fetch(key) ?? !IsCleared;

    /// <summary>See <see cref="RecordCache.Fetch(IReadOnlyList{ReadOnlyMemory{byte}})"/>.</summary>
    public bool Fetch(IEnumerable<ReadOnlyMemory<byte>> keys) =>
        Cache is { IsWhole: false } cache ? cache.Fetch([.. keys.Where(static key => !key.IsEmpty)]) : !IsCleared;

    /// <summary>Passes items to an action, in order and a few at a time, once their records are in memory.</summary>
    public IEnumerable<Pause> ForEach<T>(IEnumerable<T> items, Func<T, ReadOnlyMemory<byte>> keyOf, Action<T> action)
    {
        foreach (var some in items.Chunk(FetchedTogether))
        {
            while (!Fetch(some.Select(keyOf)))
            {
                yield return Pause.ForRecords;
            }

            Array.ForEach(some, action);
        }
    }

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
        _records.Put(key, value, version, expiresAtMs);
    }

    /// <inheritdoc/>
    public void PutKept(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiresAtMs)
    {
        Note(key, value.Span, version, expiresAtMs);
        _records.PutKept(key, value, version, expiresAtMs);
    }

    /// <inheritdoc/>
    public bool Remove(ReadOnlySpan<byte> key)
    {
        TellMoves(key, [], version: null, 0);
        var change = StableHash.Mix(Crc32C.Compute(0, key));
        var existed = _records.Remove(key);
        _changes += existed ? change : 0;
        return existed;
    }

    /// <summary>Drops the records.</summary>
    public void Clear() => (_records, IsCleared) = (new BTree(), true);

    /// <inheritdoc/>
    public IRecordView Snapshot() => _records.Snapshot();

    /// <inheritdoc/>
    public bool TryGet(ReadOnlySpan<byte> key, out Record record) => _records.TryGet(key, out record);

    /// <inheritdoc/>
    public void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => _records.Visit(from, ref visitor);

    /// <inheritdoc/>
    public void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => _records.VisitPrefix(prefix, from, ref visitor);

    /// <inheritdoc/>
    public byte[]? VisitKnown<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor => IsCleared ? from.ToArray() : _records.VisitKnown(prefix, from, ref visitor);

    private void TellMoves(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version? version, long expiresAtMs)
    {
        for (var i = 0; i < Moving.Count; i++)
        {
            DigestedBytes += Moving[i].Note(key, value, version, expiresAtMs);
        }
    }

    private void Note(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        TellMoves(key, value, version, expiresAtMs);
        var hash = new StableHash(((ulong)Crc32C.Compute(0, key) << 32) | Crc32C.Compute(0, value));
        hash.Add(((ulong)version.SlotEpoch << 32) | version.ModeEpoch);
        hash.Add(version.Counter);
        hash.Add(version.Sub);
        hash.Add((ulong)expiresAtMs);
        _changes += hash.Value;
    }
}
