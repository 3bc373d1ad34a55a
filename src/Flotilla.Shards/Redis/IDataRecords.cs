using Flotilla.Data;

namespace Flotilla.Shards.Redis;

/// <summary>
/// The records that a Redis command works on, under the keys that its client uses. Those for commands that only read lack the rest.
/// </summary>
internal interface IDataRecords
{
    /// <summary>The time in milliseconds since the Unix epoch. In a log it is the log time.</summary>
    long NowMs { get; }

    /// <summary>The longest value that a command may write.</summary>
    int MaxValueBytes => 0;

    /// <summary>They are those of a <see cref="RedisDatabase"/>.</summary>
    bool IsDatabase => false;

    /// <summary>Finds a record that has not expired. Its memory is valid until the command ends.</summary>
    bool TryFind(ReadOnlyMemory<byte> key, out Record record);

    /// <summary>The keys of all records of the database, in order.</summary>
    List<ReadOnlyMemory<byte>> AllKeys() => throw new NotSupportedException();

    /// <summary>Writes a record. Its memory must never change.</summary>
    void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs) => throw new NotSupportedException();

    /// <summary>Removes a record, if it is there.</summary>
    void Remove(ReadOnlyMemory<byte> key) => throw new NotSupportedException();
}
