namespace Flotilla.Data;

/// <summary>
/// The records of a replica, ordered by key: all in a <see cref="BTree"/>, or behind a <see cref="Cache.RecordCache"/>. There is one
/// writer, which may change only keys that it has fetched. Other threads may read snapshots meanwhile.
/// </summary>
public interface IRecordStore : IRecordView
{
    /// <summary>
    /// Inserts or replaces a record. The bytes are copied. They may be slices that this store has returned and that are still
    /// valid.
    /// </summary>
    void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs);

    /// <summary>
    /// As <see cref="Put"/>, for an immutable value of at least <see cref="Record.LongBytes"/>. The store may keep the memory
    /// instead of a copy, including the whole array that contains it.
    /// </summary>
    void PutKept(ReadOnlySpan<byte> key, ReadOnlyMemory<byte> value, Version version, long expiresAtMs);

    /// <summary>
    /// As <see cref="Put"/>, for a record that is written again and again, with a value shorter than <see cref="Record.LongBytes"/>. A
    /// cache changes such a record in place until its next checkpoint, as long as the value grows by at most <c>spareBytes</c>.
    /// </summary>
    void Rewrite(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs, int spareBytes) =>
        Put(key, value, version, expiresAtMs);

    /// <summary>As <see cref="IRecordView.TryGet"/>, for a caller that needs only the value.</summary>
    bool TryGetValue(ReadOnlySpan<byte> key, out ReadOnlyMemory<byte> value) => this.TryGetValueOfRecord(key, out value);

    /// <summary>Removes a record. Returns true if the key existed.</summary>
    bool Remove(ReadOnlySpan<byte> key);

    /// <summary>An immutable view of the current records. It copies none of them, and need not be released.</summary>
    IRecordView Snapshot();

    /// <summary>As <see cref="Put"/>, for a key that is certainly missing. It need not be fetched.</summary>
    void Insert(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs) =>
        Put(key, value, version, expiresAtMs);

    /// <summary>An index that is kept where the records are. Call it once for each space.</summary>
    IKeyIndex OpenIndex(KeySpace space) => new BTree();
}

/// <summary>A readable view of records, ordered by key: bytewise, unsigned, and a prefix before longer keys.</summary>
public interface IRecordView
{
    /// <summary>The number of records.</summary>
    long Count { get; }

    /// <summary>The size of all keys and values in bytes.</summary>
    long Bytes { get; }

    /// <summary>Whether a key may be used now. If not, its record is requested from the disk: ask again after the next answer.</summary>
    bool Fetch(ReadOnlySpan<byte> key) => true;

    /// <summary>Whether a key may be used now. Unlike <c>Fetch</c>, this never requests a disk read.</summary>
    bool Knows(ReadOnlySpan<byte> key) => true;

    /// <summary>Pins records in memory until the next disk read completes, because a waiting caller will visit them again.</summary>
    void Keep(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, byte[] before)
    {
    }

    /// <summary>
    /// Finds a record. Its memory may be slices of a page. Slices of a snapshot never change. Those of a live store are loans
    /// (<see cref="Record"/>), so copy what you need longer.
    /// </summary>
    bool TryGet(ReadOnlySpan<byte> key, out Record record);

    /// <summary>
    /// Visits records in key order from <paramref name="from"/> (inclusive) on, until <paramref name="visitor"/> returns false. A
    /// live store must not be changed during the visit.
    /// </summary>
    void Visit<TVisitor>(ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor;

    /// <summary>
    /// As <see cref="Visit"/>, but only keys that start with <paramref name="prefix"/>. If <paramref name="from"/> is below the
    /// prefix, for example empty, the visit starts at the first of them. As fast per record as <see cref="Visit"/>.
    /// </summary>
    void VisitPrefix<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor;

    /// <summary>
    /// As <see cref="VisitPrefix"/>, but it ends where records must come from the disk. Then it requests them, and returns the key at
    /// which to continue. Otherwise it returns null.
    /// </summary>
    byte[]? VisitKnown<TVisitor>(ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> from, ref TVisitor visitor)
        where TVisitor : struct, IRecordVisitor
    {
        VisitPrefix(prefix, from, ref visitor);
        return null;
    }
}

/// <summary>Receives records in key order.</summary>
public interface IRecordVisitor
{
    /// <summary>One record; the spans are valid during the call. Returns false to stop.</summary>
    bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs);
}
