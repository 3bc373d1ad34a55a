using Flotilla.Data;

namespace Flotilla.Shards.Redis;

/// <summary>A collection outside of any replica, as in a backup.</summary>
/// <param name="root">Its record.</param>
/// <param name="pageOf">Returns the value of a hidden record; empty if there is none.</param>
/// <param name="nowMs">The time in milliseconds since the Unix epoch.</param>
public sealed class StoredCollection(Record root, Func<byte[], ReadOnlyMemory<byte>> pageOf, long nowMs) : IDataRecords
{
    long IDataRecords.NowMs => nowMs;

    /// <summary>Runs a valid command that reads it. The reply is RESP3 in the shapes of RESP2.</summary>
    public ReadOnlyMemory<byte> Read(ReadOnlyMemory<byte>[] command)
    {
        ArgumentNullException.ThrowIfNull(command);
        var call = new DataRun(this) { Reply = { IsResp2 = true } };
        return call.Run(DataCommand.Find(command[0].Span)!, command, RedisBatch.MaxReplyBytes) == RunOutcome.Done
            ? call.Reply.Last
            : "-ERR the reply is too long\r\n"u8.ToArray();
    }

    bool IDataRecords.TryFind(ReadOnlyMemory<byte> key, out Record record) => (record = root).Key.Span.SequenceEqual(key.Span);

    bool IDataRecords.TryFetchPage(byte[] key, out ReadOnlyMemory<byte> page) =>
        (page = pageOf(key)).IsEmpty ? throw DataErrors.LostPage() : true;
}
