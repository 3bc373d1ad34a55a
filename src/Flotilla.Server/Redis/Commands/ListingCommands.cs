using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Redis.Keys;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// The commands that visit all records of a <see cref="Listing"/>, such as <c>SCAN</c> and <c>KEYS</c>. Each page and each
/// shard is read at a different time, so they see no consistent snapshot. The exception is <c>KEYS</c> in an unsharded database.
/// </summary>
internal static class ListingCommands
{
    private const int DefaultScanCount = 10;
    private const int KeyOverheadBytes = 32;
    private const string TooManyKeys = "OOM there are too many keys for one reply: use SCAN";

    /// <summary>
    /// How often the shards are asked for their counts before the records are listed instead. A shard has no count while a slot is moving
    /// or a record is due to expire.
    /// </summary>
    private const int MaxCountAttempts = 3;

    public static RedisCommand[] All { get; } =
    [
        new("scan", -2, ["readonly"], ScanAsync) { IsListing = true },
        new("keys", 2, ["readonly"], KeysAsync) { IsListing = true },
        new("dbsize", 1, ["readonly", "fast"], static (client, _) => CountAsync(client, new Listing(client))) { IsListing = true },
        new("randomkey", 1, ["readonly"], RandomKey.RunAsync) { IsListing = true },
    ];

    private static async ValueTask ScanAsync(RedisClient client, RespCommand command)
    {
        var reply = client.Reply;
        if (ScanOptions.Read(RespArguments.Of(command), out var error) is not var (cursor, pattern, count, type))
        {
            reply.WriteError(error);
            return;
        }

        if (RefusalOf(client, pattern) is { } refusal)
        {
            reply.WriteError(refusal);
            return;
        }

        // Cursor 0 starts at the empty key, which sorts before all others.
        var from = cursor == 0 ? [] : await client.Server.Cursors.FindAsync(cursor);
        if (from is null)
        {
            reply.WriteError("ERR invalid cursor: it is too old, or this node was unreachable when it was created. Start again with 0");
            return;
        }

        var listing = new Listing(client, Glob.PrefixOf(pattern));
        var page = await listing.ReadAsync(from, (int)Math.Min(count ?? DefaultScanCount, Listing.PageRecords));
        if (page.Code != ResultCode.Ok)
        {
            reply.WriteError(RedisErrors.Of(page));
            return;
        }

        var found = page.Records
            .Where(record => Glob.Matches(pattern.Span, listing.KeyOf(record).Span) && (type is null || TypeNameOf(record) == type));
        reply.WriteArrayHeader(2);
        reply.WriteBulkString(page.Next is { } next ? $"{client.Server.Cursors.Add(next, cursor, client.Served.Broadcast)}" : "0");
        WriteKeys(client, [.. found.Select(listing.KeyOf)]);
    }

    private static async ValueTask KeysAsync(RedisClient client, RespCommand command)
    {
        if (RefusalOf(client, command[1]) is { } refusal)
        {
            await client.Fail(refusal);
            return;
        }

        var listing = new Listing(client, Glob.PrefixOf(command[1]));
        if (client.State.Database is null || !await TryListAtOnceAsync(client, listing, command))
        {
            await KeysAsync(client, listing, command[1]);
        }
    }

    /// <summary>
    /// Replies to <c>KEYS</c> with one state of an unsharded database. False, without a reply, if the database is too large for that, if
    /// the client may read only a part of it, or if its shard runs no script now.
    /// </summary>
    private static async ValueTask<bool> TryListAtOnceAsync(RedisClient client, Listing listing, RespCommand command)
    {
        var page = await listing.ReadAsync(from: default, Listing.PageRecords);
        if (page is { Code: ResultCode.Ok, Next: null })
        {
            WriteKeys(client, [.. page.Records.Select(listing.KeyOf).Where(key => Glob.Matches(command[1].Span, key.Span))]);
            return true;
        }

        if (page.Code != ResultCode.Ok || await new Listing(client).CountAsync() is not { Count: <= Listing.MaxKeysAtOnce })
        {
            return false;
        }

        using var turn = await client.Server.Options.Memory.BeginPageAsync();
        if (turn is null)
        {
            await client.Fail(RedisErrors.Of(Listing.TooManyPages));
            return true;
        }

        var script = ScriptRequests.Around(DataCommand.Find(command[0].Span)!, [command[0], command[1]]);
        var head = new BatchHead(BatchForm.Transaction, client.State.Prefix);
        var answer = await BatchSender.SendWithLargestReplyAsync(client.State, RedisBatch.Of([script], [], head));
        if (answer.Result.Code != ResultCode.Ok || RedisBatch.RepliesOf(answer.Result) is not [{ Span: [(byte)'*', ..] } keys])
        {
            return false;
        }

        if (client.Memory.TryHold(keys.Length))
        {
            client.Reply.WriteEncoded(keys.Span);
        }
        else
        {
            client.Reply.WriteError(TooManyKeys);
        }

        return true;
    }

    private static void WriteKeys(RedisClient client, ReadOnlyMemory<byte>[] keys)
    {
        client.Reply.WriteArrayHeader(keys.Length);
        foreach (var key in keys)
        {
            client.Reply.WriteBulkString(key.Span);
        }
    }

    // A client that looks for the keys of another database must not conclude from an empty result that there are none.
    private static string? RefusalOf(RedisClient client, ReadOnlyMemory<byte> pattern) =>
        client.State.Database is null && RedisDatabase.RefusalOf(Glob.PrefixOf(pattern).Span) is { } refusal ? $"ERR {refusal}" : null;

    /// <summary>Replies with the first keys that match a pattern.</summary>
    public static async ValueTask KeysAsync(RedisClient client, Listing listing, ReadOnlyMemory<byte> pattern, long maxKeys = int.MaxValue)
    {
        var keys = new List<byte[]>();
        var problem = await listing.ForEachPageAsync(Take, () => keys.Count >= maxKeys);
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
            // Copy the keys, because a slice would keep its whole record in memory.
            var found = records
                .Select(listing.KeyOf)
                .Where(key => Glob.Matches(pattern.Span, key.Span))
                .Take((int)Math.Min(maxKeys - keys.Count, records.Count))
                .Select(static key => key.ToArray())
                .ToList();
            keys.AddRange(found);
            var hasMemory = client.Memory.TryHold(found.Sum(static key => (long)key.Length + KeyOverheadBytes));
            return new(hasMemory ? null : TooManyKeys);
        }
    }

    /// <summary>Replies with the number of records in a listing.</summary>
    public static async ValueTask CountAsync(RedisClient client, Listing listing)
    {
        // First ask the shards for their counters. If they can't tell, list the records and count them.
        for (var tries = 0; tries < MaxCountAttempts && await listing.CountAsync() is { } counted; tries++)
        {
            if (counted.Count is { } total)
            {
                await client.ReplyWith(total);
                return;
            }

            if (counted.Code != ResultCode.Ok)
            {
                await client.Fail(RedisErrors.Of(counted));
                return;
            }
        }

        var count = 0L;
        var problem = await listing.ForEachPageAsync(records =>
        {
            count += records.Count;
            return default;
        });
        await (problem is null ? client.ReplyWith(count) : client.Fail(problem));
    }

    private static string TypeNameOf(Record record) => RecordTypes.NameOf(RecordTypes.Of(record.Value.Span));
}
