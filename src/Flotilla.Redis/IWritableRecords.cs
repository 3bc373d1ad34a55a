using Flotilla.Redis.Collections;

namespace Flotilla.Redis;

/// <summary>
/// The records as seen by a Redis command that writes, or that lists a database. Such commands run only when a log entry is applied, or
/// inside a script. A large collection consists of a root record under the client's key, and hidden records for its other pages.
/// </summary>
internal interface IWritableRecords : IDataRecords
{
    /// <summary>The longest value that a command may write.</summary>
    int MaxValueBytes { get; }

    /// <summary>A key with the prefix of the database.</summary>
    ReadOnlyMemory<byte> FullKeyOf(ReadOnlyMemory<byte> key) => key;

    /// <summary>The keys of all records of the database, in order.</summary>
    List<ReadOnlyMemory<byte>> AllKeys();

    /// <summary>Writes a record. Its memory must never change.</summary>
    void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs);

    /// <summary>Removes a record, if it is there.</summary>
    void Remove(ReadOnlyMemory<byte> key);

    /// <summary>
    /// Writes a record, or removes it if the value is empty. Unlike <c>Put</c> and <c>Remove</c>, this keeps the pages of the old value.
    /// </summary>
    void PutRoot(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs);

    /// <summary>
    /// Writes a hidden record by its full key, or removes it for an empty value. The old size in bytes is 0 for a new record.
    /// </summary>
    void PutHidden(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs, int oldBytes);

    /// <summary>Adds a page to <see cref="DataRun.PageEdits"/>. False if the cache has no buffer in which it can be edited.</summary>
    bool TryOpenInPlace(ReadOnlySpan<byte> key, out int handle);

    /// <summary>A new <see cref="Root.Id"/> for the collection under a key.</summary>
    byte[] NewId(ReadOnlyMemory<byte> key);

    /// <summary>Takes back the changes of the present command.</summary>
    void Undo();
}
