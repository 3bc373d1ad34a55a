using Flotilla.Data;

namespace Flotilla.Redis;

/// <summary>Records that a server process has fetched, to run a command that no replica runs for it.</summary>
/// <remarks>The replica has left out expired records, by its log time. The others exist, even if the local clock is ahead.</remarks>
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

        (var call, Found) = (new DataRun(this), 0);
        return call.Run(known, command, DataRun.MaxReplyBytes) == RunOutcome.Done ? call.Reply.Last : default;
    }

    bool IDataRecords.TryFind(ReadOnlyMemory<byte> key, out Record record)
    {
        var isThere = _records.TryFind(RedisDatabase.KeyOf(prefix, key), out record);
        Found += isThere ? 1 : 0;
        return isThere;
    }
}
