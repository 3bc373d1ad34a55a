using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards;
using Flotilla.Shards.Redis;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// Carries out <c>MGET</c>, <c>MSET</c>, <c>DEL</c> and <c>EXISTS</c> atomically if their keys share a slot, as a Redis Cluster does. The
/// <see cref="Pipeline"/> would make a request of each key, and other clients' requests could come between them.
/// </summary>
internal static class OneSlot
{
    /// <summary>Whether this is such a command: it has different keys, and all have one slot.</summary>
    public static bool Has(RedisCommand entry, RespCommand command)
    {
        if (entry is not { Plain: not PlainCommand.None, LastKey: < 0 }
            || (command.Count - 1) / entry.KeyStep is < 2 or > ScanRequest.MaxKeys)
        {
            return false;
        }

        var (slot, differs) = (Slot.Of(command[1].Span), false);
        for (var i = 1 + entry.KeyStep; i < command.Count; i += entry.KeyStep)
        {
            if (Slot.Of(command[i].Span) != slot)
            {
                return false;
            }

            differs |= !command[i].Span.SequenceEqual(command[1].Span);
        }

        return differs;
    }

    /// <summary>Carries it out, and writes the reply. False, and without effect, if the shard can only take its keys one by one.</summary>
    public static ValueTask<bool> TryRunAsync(RedisClient client, RedisCommand entry, RespCommand command) =>
        entry.Data!.IsWrite ? TryWriteAsync(client, command) : TryReadAsync(client, entry, command);

    private static bool MustSplit(ResultCode code) =>
        code is ResultCode.NeedsUpgrade or ResultCode.UnsupportedInMode or ResultCode.TooLarge or ResultCode.BadRequest;

    private static async ValueTask<bool> TryWriteAsync(RedisClient client, RespCommand command)
    {
        if (command.Bytes > RedisBatch.MaxBytes)
        {
            return false;
        }

        var answer = await client.Served.Gateway.ExecuteAsync(RedisBatch.Of([DataRequests.ArgumentsOf(command)], []), client.Options);
        if (MustSplit(answer.Result.Code))
        {
            return false;
        }

        DataRequests.Reply(client, in answer);
        return true;
    }

    private static async ValueTask<bool> TryReadAsync(RedisClient client, RedisCommand entry, RespCommand command)
    {
        var keys = DataRequests.ArgumentsOf(command)[1..];
        var page = await FetchAsync(client, keys, keepsValues: entry.Plain == PlainCommand.GetMany);
        if (MustSplit(page.Code))
        {
            return false;
        }

        client.Meter.CountLookups(page.Code == ResultCode.Ok ? keys.Length : 0, page.Records.Count);
        await (page.Code != ResultCode.Ok ? client.Fail(RedisErrors.Of(page.Code, page.Detail))
            : entry.Plain == PlainCommand.Exists ? client.ReplyWith(page.Records.Count)
            : LongReplies.SendAsync(client, keys, AnswersOf(keys, new RecordsByKey(page.Records)), isArray: true));
        return true;
    }

    // The turn ends before the reply is sent, because a client may read slowly. From then on the values count as the client's memory.
    private static async ValueTask<ScanAnswer> FetchAsync(RedisClient client, ReadOnlyMemory<byte>[] keys, bool keepsValues)
    {
        using var turn = await client.Server.Options.Memory.BeginPageAsync();
        var page = turn is null ? DataRequests.TooManyPages : await client.Served.Gateway.GetManyAsync(keys, client.Options);
        var bytes = keepsValues ? page.Records.Sum(static record => (long)record.Value.Length) : 0;
        return bytes <= RequestMemory.Small || client.TryHold(bytes) ? page : DataRequests.TooManyPages;
    }

    private static Answer[] AnswersOf(ReadOnlyMemory<byte>[] keys, RecordsByKey records) => Array.ConvertAll(keys, key => new Answer(
        records.TryFind(key, out var record) ? new(ResultCode.Ok, default, record.Value) : CommandResult.Of(ResultCode.NotFound),
        default, default, null, null));
}
