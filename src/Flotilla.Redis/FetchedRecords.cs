using Flotilla.Data;

namespace Flotilla.Redis;

/// <summary>
/// Runs a read-only Redis command in the server process, on records that were fetched from replicas, instead of inside a replica.
/// </summary>
/// <remarks>The replicas have already left out expired records. All given records count as live, whatever the local clock says.</remarks>
/// <param name="records">The records under the command's keys; those that are missing are left out.</param>
/// <param name="nowMs">The time in milliseconds since the Unix epoch, which decides how long a record has to live.</param>
/// <param name="prefix">The key prefix of the records' database.</param>
public sealed class FetchedRecords(IReadOnlyList<Record> records, long nowMs, ReadOnlyMemory<byte> prefix = default) : IDataRecords
{
    private readonly RecordsByKey _records = new(records);

    /// <summary>How many records the last command has found.</summary>
    public int Found { get; private set; }

    long IDataRecords.NowMs => nowMs;

    /// <summary>Runs a command that only reads. Returns its reply as RESP3; empty if that is too long.</summary>
    public ReadOnlyMemory<byte> Read(ReadOnlyMemory<byte>[] command)
    {
        if (command is not [var name, ..] || DataCommand.Find(name.Span) is not { IsWrite: false } known || !known.Accepts(command.Length))
        {
            throw new ArgumentException("Only a valid command that reads can run outside of a log.", nameof(command));
        }

        Found = 0;
        var call = new DataRun(this);
        return call.Run(known, command, DataRun.MaxReplyBytes) == RunOutcome.Done ? call.Reply.Last : default;
    }

    bool IDataRecords.TryFind(ReadOnlyMemory<byte> key, out Record record)
    {
        var exists = _records.TryFind(RedisDatabase.KeyOf(prefix, key), out record);
        Found += exists ? 1 : 0;
        return exists;
    }
}
