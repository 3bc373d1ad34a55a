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
internal sealed class FetchedRecords(IReadOnlyList<Record> records, long nowMs) : IDataRecords
{
    private const int FewRecords = 8;

    private readonly SortedDictionary<ReadOnlyMemory<byte>, Record>? _byKey = records.Count > FewRecords ? ByKey(records) : null;

    public long NowMs => nowMs;

    public int MaxValueBytes => 0;

    public bool TryFind(ReadOnlyMemory<byte> key, out Record record)
    {
        if (_byKey is not null)
        {
            return _byKey.TryGetValue(key, out record);
        }

        foreach (var there in records)
        {
            if (there.Key.Span.SequenceEqual(key.Span))
            {
                record = there;
                return true;
            }
        }

        record = default;
        return false;
    }

    public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, long expiresAtMs) => throw OnlyReads();

    public void Remove(ReadOnlyMemory<byte> key) => throw OnlyReads();

    private static SortedDictionary<ReadOnlyMemory<byte>, Record> ByKey(IReadOnlyList<Record> records)
    {
        var sorted = new SortedDictionary<ReadOnlyMemory<byte>, Record>(StateMachine.ByKey);
        foreach (var record in records)
        {
            sorted[record.Key] = record;
        }

        return sorted;
    }

    private static InvalidOperationException OnlyReads() => new("A command that should only read writes.");
}
