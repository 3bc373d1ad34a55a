using System.Text;
using Flotilla.Data;
using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// <c>FLUSHDB</c> and <c>FLUSHALL</c>. An unsharded database is emptied in one atomic step if its size allows that. All other flushes list
/// the keys, and delete them page by page.
/// <para>Such a flush also deletes a key that was written since it began, because a write such as <c>RPUSH</c>, <c>INCR</c> or
/// <c>EXPIRE</c> keeps what the key held before. That write overlaps the flush, so it counts as the earlier of the two.</para>
/// </summary>
internal static class FlushCommands
{
    private const string Partly = "UNCERTAIN only some of the keys were deleted: ";

    private static readonly ReadOnlyMemory<byte>[] Flush = ["flushdb"u8.ToArray()];

    public static RedisCommand[] All { get; } =
    [
        new("flushdb", -1, ["write"], FlushAsync) { IsListing = true },
        new("flushall", -1, ["write"], FlushAsync) { IsListing = true },
    ];

    private static async ValueTask FlushAsync(RedisClient client, RespCommand command)
    {
        var hasValidOptions = command.Count == 1
            || (command.Count == 2 && (RespArguments.Is(command[1], "async") || RespArguments.Is(command[1], "sync")));
        if (!hasValidOptions)
        {
            client.Reply.WriteError(DataErrors.Syntax);
            return;
        }

        var isAll = RespArguments.Is(command[0], "flushall");
        var error = !isAll && client.State.Database is not null
            ? await FlushUnshardedAsync(client)
            : await FlushBesideApplicationsAsync(client, isAll);
        await (error is null ? client.ReplyOk() : client.Fail(error));
    }

    /// <summary>Runs a flush that may reach the records of .NET applications, unless it finds one. Returns the error, or null.</summary>
    private static async ValueTask<string?> FlushBesideApplicationsAsync(RedisClient client, bool isAll)
    {
        var name = isAll ? "flushall" : "flushdb";
        var withKeys = new List<RedisDatabase?>();
        foreach (var database in ToFlush(client, isAll))
        {
            // A cluster client sends the flush to every master. Each master searches all slots, so that all of them refuse.
            var everywhere = new Listing(client, database, default, isWrite: true) { Slots = null };
            var hasKeys = false;
            var refusal = await everywhere.ForEachPageAsync(page =>
            {
                hasKeys = true;
                return new(RefusalOf(name, page));
            });
            if (refusal is not null)
            {
                return refusal;
            }

            if (hasKeys)
            {
                withKeys.Add(database);
            }
        }

        client.NoteFlush(name);
        foreach (var (flushed, database) in withKeys.Index())
        {
            var (error, hasDeleted) = await EmptyAsync(client, database, static record => ApplicationRecords.KindOf(in record) is null);
            if (error is not null)
            {
                return flushed > 0 || hasDeleted ? Partly + error : error;
            }
        }

        return null;
    }

    private static string? RefusalOf(string name, IReadOnlyList<Record> page)
    {
        foreach (var record in page)
        {
            if (ApplicationRecords.KindOf(in record) is { } kind)
            {
                return $"ERR {name.ToUpperInvariant()} has deleted nothing, because the key '{Encoding.UTF8.GetString(record.Key.Span)}' "
                    + $"belongs to {kind} of a .NET application. Give this client a database of its own (SELECT 1, or --resp-database) "
                    + "and use FLUSHDB there, or delete only the keys with this client's own prefix";
            }
        }

        return null;
    }

    /// <summary>Empties the client's unsharded database. Returns the error, or null.</summary>
    private static async ValueTask<string?> FlushUnshardedAsync(RedisClient client)
    {
        client.NoteFlush("flushdb");
        var (error, hasDeleted) = await EmptyAsync(client, client.State.Database, static _ => true);
        return error is not null && hasDeleted ? Partly + error : error;
    }

    /// <summary>Empties a database, atomically if possible. Batches delete only what passes a test.</summary>
    /// <returns>The error or null, and whether a batch may have deleted keys.</returns>
    private static async ValueTask<(string? Error, bool HasDeleted)> EmptyAsync(
        RedisClient client, RedisDatabase? database, Func<Record, bool> isToDelete)
    {
        var mayBeAtomic = database is not null
            && client.Served.Authorizer?.HasPermission(client.State.Caller, isWrite: true, database.Prefix.Span) != false;
        if (mayBeAtomic && await FlushAtOnceAsync(client, database!) is { } answer)
        {
            return (answer.Result.Code == ResultCode.Ok ? null : RedisErrors.Of(in answer), false);
        }

        return await DeleteInBatchesAsync(client, database, isToDelete);
    }

    /// <summary>Runs <c>FLUSHDB</c> as one atomic command. Null, without any effect, if the database is too large for that.</summary>
    private static async ValueTask<Answer?> FlushAtOnceAsync(RedisClient client, RedisDatabase database)
    {
        var head = new BatchHead(BatchForm.Transaction, database.Prefix);
        var answer = await BatchSender.SendWithLargestReplyAsync(client.State, RedisBatch.Of([Flush], [], head));
        if (answer.Result.Code is not (ResultCode.BadRequest or ResultCode.UnsupportedInMode or ResultCode.NeedsUpgrade))
        {
            return answer;
        }

        // A script can list a larger database than a transaction can, because its records need not be in memory together.
        var isTooLarge = PipelineRetryPolicy.RefusalOf(answer.Result) == RefusalKind.ListsTooMuch;
        if (!isTooLarge || await new Listing(client, database, default, isWrite: true).CountAsync() is { Count: > Listing.MaxKeysAtOnce })
        {
            return null;
        }

        var script = RedisBatch.Of([ScriptRequests.Around(DataCommand.Find(Flush[0].Span)!, Flush)], [], head);
        answer = await BatchSender.SendWithLargestReplyAsync(client.State, script);
        return answer.Result.Code.MayHaveWritten() ? answer : null;
    }

    /// <summary>Deletes the records that the client may write, if they pass a test.</summary>
    private static async ValueTask<(string? Error, bool HasDeleted)> DeleteInBatchesAsync(
        RedisClient client, RedisDatabase? database, Func<Record, bool> isToDelete)
    {
        var hasDeleted = false;
        var error = await new Listing(client, database, default, isWrite: true).ForEachPageAsync(DeleteAsync);
        return (error, hasDeleted);

        async ValueTask<string?> DeleteAsync(IReadOnlyList<Record> page)
        {
            Command[] deletes = [.. page.Where(isToDelete).Select(static record => Command.Delete(record.Key))];
            var answers = deletes.Length == 0 ? [] : await client.Served.Gateway.ExecuteManyAsync(deletes, client.State.Options);
            hasDeleted |= Array.Exists(answers, static answer => answer.Result.Code.MayHaveWritten());

            // If no delete has failed, Find returns the default answer, whose code is Ok.
            var failed = Array.Find(answers, static answer => answer.Result.Code is not (ResultCode.Ok or ResultCode.NotFound));
            return failed.Result.Code == ResultCode.Ok ? null : RedisErrors.Of(in failed);
        }
    }

    /// <summary>
    /// The databases to flush: the client's own, and for <c>FLUSHALL</c> the other numbered ones that it may write. Named databases belong
    /// to other clients. Null stands for the sharded database.
    /// </summary>
    private static List<RedisDatabase?> ToFlush(RedisClient client, bool isAll)
    {
        var state = client.State;
        var others = Enumerable.Range(0, isAll ? state.DatabaseCount : 0)
            .Where(number => number != state.DatabaseNumber)
            .Select(state.DatabaseOf)
            .Where(database => !new Listing(client, database, default, isWrite: true).IsForbidden);
        return [state.Database, .. others];
    }
}
