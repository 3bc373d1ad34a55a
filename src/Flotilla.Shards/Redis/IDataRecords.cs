using Flotilla.Data;

namespace Flotilla.Shards.Redis;

/// <summary>
/// The records that a Redis command works on: those of a replica that applies its log, or some that a server process has fetched.
/// </summary>
internal interface IDataRecords
{
    /// <summary>The time in milliseconds since the Unix epoch. On a replica it is the log time.</summary>
    long NowMs { get; }

    /// <summary>The longest value that a command may write.</summary>
    int MaxValueBytes { get; }

    /// <summary>Finds a record that has not expired. Its memory is valid until the command ends.</summary>
    bool TryFind(ReadOnlyMemory<byte> key, out Record record);

    /// <summary>Writes a record. Its memory must never change.</summary>
    void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs);

    /// <summary>Removes a record, if it is there.</summary>
    void Remove(ReadOnlyMemory<byte> key);
}

/// <summary>Records that a server process has fetched, for commands that only read.</summary>
/// <remarks>The replica has left out expired ones, by its log time. Others are there, even if the clock here is ahead.</remarks>
internal sealed class FetchedRecords(RecordsByKey records, long nowMs) : IDataRecords
{
    public long NowMs => nowMs;

    public int MaxValueBytes => 0;

    public bool TryFind(ReadOnlyMemory<byte> key, out Record record) => records.TryFind(key, out record);

    public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs) => throw OnlyReads();

    public void Remove(ReadOnlyMemory<byte> key) => throw OnlyReads();

    private static InvalidOperationException OnlyReads() => new("A command that should only read writes.");
}
