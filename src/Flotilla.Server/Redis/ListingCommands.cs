using System.Text;
using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// Commands about all records of a <see cref="Listing"/>, or those that match a pattern. They see each shard at its own moment.
/// </summary>
internal static class ListingCommands
{
    private const int UsualCount = 10;
    private const int KeyOverhead = 32;

    public static RedisCommand[] All { get; } =
    [
        new("scan", -2, ["readonly"], ScanAsync) { IsListing = true },
        new("keys", 2, ["readonly"], KeysAsync) { IsListing = true },
        new("dbsize", 1, ["readonly", "fast"], static (client, _) => CountAsync(client, new Listing(client))) { IsListing = true },
        new("randomkey", 1, ["readonly"], RandomKey.RunAsync) { IsListing = true },
        new("flushdb", -1, ["write"], DeleteAllAsync) { IsListing = true },
        new("flushall", -1, ["write"], DeleteAllAsync) { IsListing = true },
    ];

    private static async ValueTask ScanAsync(RedisClient client, RespCommand command)
    {
        var reply = client.Reply;
        var cursor = 0L; // As in Redis, an empty text means 0.
        if (!command[1].IsEmpty && (!RespInteger.TryParse(command[1].Span, out cursor) || cursor < 0))
        {
            reply.WriteError("ERR invalid cursor");
            return;
        }

        var (count, type) = ((long)UsualCount, (string?)null);
        ReadOnlyMemory<byte> pattern = "*"u8.ToArray();
        for (var i = 2; i < command.Count; i += 2)
        {
            var value = i + 1 < command.Count ? command[i + 1] : default;
            if (i + 1 == command.Count)
            {
                reply.WriteError(DataErrors.Syntax);
                return;
            }

            if (ConnectionCommands.Is(command[i], "match"))
            {
                pattern = value;
            }
            else if (ConnectionCommands.Is(command[i], "type"))
            {
                type = Encoding.UTF8.GetString(value.Span).ToLowerInvariant();
            }
            else if (!ConnectionCommands.Is(command[i], "count"))
            {
                reply.WriteError(DataErrors.Syntax);
                return;
            }
            else if (!RespInteger.TryParse(value.Span, out count))
            {
                reply.WriteError(DataErrors.NotInteger);
                return;
            }
            else if (count < 1)
            {
                reply.WriteError(DataErrors.Syntax);
                return;
            }
        }

        if ((cursor == 0 ? [] : await client.Server.Cursors.FindAsync(cursor)) is not { } from)
        {
            reply.WriteError("ERR invalid cursor: it is too old, or this node was away when it was made. Begin again with 0");
            return;
        }

        var listing = new Listing(client, Glob.PrefixOf(pattern));
        var page = await listing.ReadAsync(from, (int)Math.Min(count, Listing.PageRecords));
        if (page.Code != ResultCode.Ok)
        {
            reply.WriteError(RedisErrors.Of(page));
            return;
        }

        var found = page.Records
            .Where(record => Glob.Matches(pattern.Span, listing.KeyOf(record).Span) && (type is null || NameOf(record) == type))
            .ToArray();
        reply.WriteArrayHeader(2);
        reply.WriteBulkString(page.Next is { } next ? $"{client.Server.Cursors.Add(next, cursor, client.Served.Broadcast)}" : "0");
        reply.WriteArrayHeader(found.Length);
        foreach (var record in found)
        {
            reply.WriteBulkString(listing.KeyOf(record).Span);
        }
    }

    private static ValueTask KeysAsync(RedisClient client, RespCommand command) =>
        KeysAsync(client, new Listing(client, Glob.PrefixOf(command[1])), command[1]);

    /// <summary>Answers with the first keys that match a pattern.</summary>
    public static async ValueTask KeysAsync(RedisClient client, Listing listing, ReadOnlyMemory<byte> pattern, long most = int.MaxValue)
    {
        var keys = new List<byte[]>();
        var problem = await listing.ForEachPageAsync(Take, () => keys.Count >= most);
        if (problem is not null)
        {
            client.Reply.WriteError(problem);
            return;
        }

        client.Reply.WriteArrayHeader(keys.Count);
        foreach (var key in keys)
        {
            client.Reply.WriteBulkString(key);
            await client.FlushAsync(Listing.PageBytes);
        }

        ValueTask<string?> Take(IReadOnlyList<Record> records)
        {
            // Copies, because a key would keep its record in memory.
            var found = records.Select(listing.KeyOf).Where(key => Glob.Matches(pattern.Span, key.Span))
                .Take((int)Math.Min(most - keys.Count, records.Count)).Select(static key => key.ToArray()).ToList();
            keys.AddRange(found);
            return new(client.TryHold(found.Sum(static key => (long)key.Length + KeyOverhead)) ? null
                : "OOM there are too many keys for one reply: use SCAN");
        }
    }

    /// <summary>Answers with the number of records.</summary>
    public static async ValueTask CountAsync(RedisClient client, Listing listing)
    {
        if (await listing.CountAsync() is { } counted and ({ Count: not null } or { Code: not ResultCode.Ok }))
        {
            await (counted.Count is { } all ? client.ReplyWith(all) : client.Fail(RedisErrors.Of(counted)));
            return;
        }

        var count = 0L;
        var problem = await listing.ForEachPageAsync(records =>
        {
            count += records.Count;
            return default;
        });
        await (problem is null ? client.ReplyWith(count) : client.Fail(problem));
    }

    private static async ValueTask DeleteAllAsync(RedisClient client, RespCommand command)
    {
        var isKnown = command.Count == 1
            || (command.Count == 2 && (ConnectionCommands.Is(command[1], "async") || ConnectionCommands.Is(command[1], "sync")));
        if (!isKnown)
        {
            client.Reply.WriteError(DataErrors.Syntax);
            return;
        }

        if (ConnectionCommands.Is(command[0], "flushdb") && await TryFlushAtOnceAsync(client, command))
        {
            return;
        }

        var (hasDeleted, problem) = (false, (string?)null);
        foreach (var listing in ToFlush(client, isAll: ConnectionCommands.Is(command[0], "flushall")))
        {
            problem ??= await listing.ForEachPageAsync(DeleteAsync);
        }

        await (problem is null ? client.ReplyOk()
            : client.Fail(hasDeleted ? $"UNCERTAIN only a part of the keys was deleted: {problem}" : problem));

        async ValueTask<string?> DeleteAsync(IReadOnlyList<Record> records)
        {
            var answers = await client.Served.Gateway.ExecuteManyAsync(
                [.. records.Select(static record => Command.Delete(record.Key))], client.Options);
            hasDeleted |= Array.Exists(answers, static answer => answer.Result.Code.MayHaveWritten());
            var failed = Array.Find(answers, static answer => answer.Result.Code is not (ResultCode.Ok or ResultCode.NotFound));
            return failed.Result.Code == ResultCode.Ok ? null : RedisErrors.Of(in failed);
        }
    }

    /// <summary>False, and without effect, if the database is sharded or large, or if the client may write only a part of it.</summary>
    private static async ValueTask<bool> TryFlushAtOnceAsync(RedisClient client, RespCommand command)
    {
        if (client.Database is null || client.Served.Gate?.HasRight(client.Caller, isWrite: true, client.Prefix.Span) == false)
        {
            return false;
        }

        var flush = RedisBatch.Of([[command[0]]], [], new BatchHead(BatchForm.Transaction, client.Prefix));
        var answer = await DataRequests.ExecuteAsync(client, flush);
        if (answer.Result.Code is ResultCode.BadRequest or ResultCode.UnsupportedInMode or ResultCode.NeedsUpgrade)
        {
            return false;
        }

        await (answer.Result.Code == ResultCode.Ok ? client.ReplyOk() : client.Fail(RedisErrors.Of(in answer)));
        return true;
    }

    /// <summary>The client's database, and perhaps the others that it can select and write. Named ones belong to other clients.</summary>
    private static IEnumerable<Listing> ToFlush(RedisClient client, bool isAll)
    {
        var own = new Listing(client, client.Database, default, isWrite: true);
        var others = Enumerable.Range(0, isAll ? client.DatabaseCount : 0).Where(number => number != client.DatabaseNumber)
            .Select(number => new Listing(client, client.DatabaseOf(number), default, isWrite: true));
        return others.Where(other => !other.IsForbidden && client.HasDatabases).Prepend(own);
    }

    private static string NameOf(Record record) => RecordTypes.NameOf(RecordTypes.Of(record.Value.Span));
}
