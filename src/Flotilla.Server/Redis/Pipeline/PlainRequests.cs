using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Translates Redis commands into plain requests: the gets, puts and deletes that the other protocols use. Usually Redis commands travel to
/// a shard unchanged, in a sub-batch. Plain requests are used in two cases.
/// <para>A shard in the mode quorum or async accepts no sub-batches. A read then fetches its records, and runs on this node. For any other
/// shard, only a single GET, SET or DEL is sent as a plain request, which has exactly the same meaning and copies no large value.</para>
/// </summary>
internal static class PlainRequests
{
    private const long MsPerSecond = 1000;

    private static readonly byte[] Ok = "+OK\r\n"u8.ToArray();
    private static readonly byte[] Null = "_\r\n"u8.ToArray();
    private static readonly byte[] Zero = ":0\r\n"u8.ToArray();
    private static readonly byte[] One = ":1\r\n"u8.ToArray();

    /// <summary>Whether a command can be sent to a shard that accepts no sub-batches. Such shards have no databases.</summary>
    public static bool CanExpress(ClientState client, DataCommand command) => client.Database is null && command.WorksWithoutLog;

    /// <summary>The plain request for a command that has a request of its own; null if the command must be sent as a sub-batch.</summary>
    public static Command? Of(ClientState client, ShardCapabilities shard, in QueuedCommand command)
    {
        var isPlain = command.Dispatch == DispatchKind.Plain;
        if (!isPlain && (!shard.UsesLog || !command.Data.WorksWithoutLog))
        {
            return null; // A shard that accepts no sub-batches refuses the request, and its refusal explains why.
        }

        if (!isPlain && client.OwnWrites is not null && command.Data.Name is "del" or "unlink")
        {
            return null; // NOLOOP needs the version of a delete, which the answer to a plain request lacks.
        }

        if (!isPlain && client.IsNoTouch && command.Data.IsWrite)
        {
            return null; // A plain SETNX that fails would count as a use of the record.
        }

        var key = RedisDatabase.KeyOf(client.Prefix, command[1]);
        if (!command.Data.IsWrite)
        {
            var isNoTouch = !command.Data.CountsAsUse(client.IsNoTouch);
            return isPlain || command.Data.Name == "get" ? Command.Get(key) with { IsNoTouch = isNoTouch } : null;
        }

        var hasUsualSizes = command.Dispatch == DispatchKind.SubBatch || client.HasUsualSizes(in command);
        var write = hasUsualSizes ? WriteOf(in command, key, mayIncrement: !shard.UsesLog) : null;

        // A write that must be plain, but has no plain form, is sent as a batch. The refusal of the shard then names its mode.
        return write is null && isPlain ? RedisBatch.Of([command.Arguments()], []) : write;
    }

    /// <summary>Converts the answer to a plain request into the command's Redis reply.</summary>
    public static void Take(ClientState client, KeyLookups lookups, ref QueuedCommand command, CommandKind kind, in Answer answer)
    {
        var (code, value) = (answer.Result.Code, answer.Result.Value);
        switch (kind, code)
        {
            case (CommandKind.Get, ResultCode.Ok or ResultCode.NotFound):
                lookups.Count(in command, code == ResultCode.Ok ? 1 : 0);
                TakeValue(ref command, in answer);
                break;
            case (CommandKind.Put or CommandKind.PutIfAbsent, ResultCode.Ok):
                command.Answer(command.Data.Name == "setnx" ? One : Ok);
                break;
            case (CommandKind.PutIfAbsent, ResultCode.VersionMismatch):
                command.Answer(command.Data.Name == "setnx" ? Zero : Null);
                break;
            case (CommandKind.Delete, ResultCode.Ok or ResultCode.NotFound) when answer.Mode is ShardMode.Quorum or ShardMode.Async:
                command.Fail(
                    ResultCode.Ok,
                    $"ERR mode {ShardModes.NameOf(answer.Mode.Value)} cannot count deleted keys. The keys are deleted, if they existed");
                break;
            case (CommandKind.Delete, ResultCode.Ok or ResultCode.NotFound):
                command.Answer(code == ResultCode.Ok ? One : Zero);
                break;
            case (CommandKind.Increment, ResultCode.Ok):
                command.Answer((byte[])[.. ":"u8, .. value.Span, .. "\r\n"u8]);
                break;
            case (CommandKind.Increment, ResultCode.BadRequest):
                command.Fail(code, DataErrors.NotInteger);
                break;
            case (CommandKind.RedisBatch, ResultCode.Ok):
                command.Answer(RedisBatch.RepliesOf(answer.Result)[0]);
                break;
            default:
                command.Fail(code, kind == CommandKind.RedisBatch ? RedisErrors.OfRedisBatch(client, answer) : RedisErrors.Of(in answer));
                break;
        }
    }

    /// <summary>Executes a plain command that <see cref="QueuedCommand.RunsByItself"/>, and returns the command with its answer.</summary>
    public static async ValueTask<QueuedCommand> RunAsync(ClientState client, KeyLookups lookups, QueuedCommand command)
    {
        var (gateway, arguments) = (client.Served.Gateway, command.Arguments());
        if (command.Data.IsWrite)
        {
            var answer = await gateway.ExecuteAsync(RedisBatch.Of([arguments], []), client.Options);
            Take(client, lookups, ref command, CommandKind.RedisBatch, in answer);
            return command;
        }

        await Task.Yield(); // Matching a pattern may take too long for an event loop.
        var keys = command.Data.KeysOf(arguments).Select(key => RedisDatabase.KeyOf(client.Prefix, key));
        var options = client.Options with { IsNoTouch = !command.Data.CountsAsUse(client.IsNoTouch) };
        var page = await gateway.GetManyAsync([.. keys], options);
        if (page.Code == ResultCode.Ok)
        {
            lookups.Count(in command, page.Records.Count);
            var nowMs = gateway.Clock.GetUtcNow().ToUnixTimeMilliseconds();
            RunOnFetchedRecords(ref command, new FetchedRecords(page.Records, nowMs, client.Prefix));
        }
        else
        {
            command.Fail(page.Code, RedisErrors.Of(page));
        }

        return command;
    }

    private static void TakeValue(ref QueuedCommand command, in Answer answer)
    {
        var (code, version, value) = answer.Result;
        var isString = code == ResultCode.Ok && RecordTypes.Of(value.Span) == RecordType.String;

        // GET and one key of MGET reply with the value itself. Other commands, and a GET of another type, run on the fetched record.
        var isKeyOfSplitRead = command is { SplitAt: > 0, Data.Joining: Joining.Values };
        if (isKeyOfSplitRead || (command.Data.Name == "get" && (isString || value.IsEmpty)))
        {
            command.Answer(isString ? value : Null, isString);
        }
        else
        {
            Data.Record[] records = code == ResultCode.Ok ? [new(command[1], value, version, ExpiresAtMs: 0)] : [];
            RunOnFetchedRecords(ref command, new FetchedRecords(records, nowMs: 0));
        }
    }

    private static void RunOnFetchedRecords(ref QueuedCommand command, FetchedRecords records)
    {
        command.Answer(records.Read(command.Arguments()));
        if (command.Reply.IsEmpty)
        {
            command.Fail(ResultCode.TooLarge, RedisErrors.LongReply);
        }
    }

    // Null if no plain write has the same meaning. A plain increment can't report why it failed, so it is used only for shards that
    // do not use their logs.
    private static Command? WriteOf(in QueuedCommand command, ReadOnlyMemory<byte> key, bool mayIncrement) => command.Data.Name switch
    {
        "set" => PutOf(in command, key),
        "mset" when command.Count == 3 => Command.Put(key, command[2]),
        "setnx" => Command.PutIfAbsent(key, command[2]),
        "setex" when TtlOf(command[2], MsPerSecond) is > 0 and var ttlMs => Command.Put(key, command[3], ttlMs),
        "psetex" when TtlOf(command[2], 1) is > 0 and var ttlMs => Command.Put(key, command[3], ttlMs),
        "del" or "unlink" when command.Count == 2 => Command.Delete(key),
        "incr" or "decr" when mayIncrement => Command.Increment(key, command.Data.Name == "incr" ? 1 : -1),
        "incrby" when mayIncrement && RespInteger.TryParse(command[2].Span, out var delta) => Command.Increment(key, delta),
        "decrby" when mayIncrement && RespInteger.TryParse(command[2].Span, out var delta) && delta != long.MinValue =>
            Command.Increment(key, -delta),
        _ => null,
    };

    // The plain form of SET key value [NX] [EX seconds | PX milliseconds]; null if the options are different or invalid.
    private static Command? PutOf(in QueuedCommand command, ReadOnlyMemory<byte> key)
    {
        var ttlMs = 0L;
        var onlyIfAbsent = false;
        for (var i = 3; i < command.Count; i++)
        {
            if (RespArguments.Is(command[i], "nx"))
            {
                onlyIfAbsent = true;
                continue;
            }

            var isInSeconds = RespArguments.Is(command[i], "ex");
            var isTtlOption = isInSeconds || RespArguments.Is(command[i], "px");
            if (!isTtlOption || ttlMs > 0 || i + 1 == command.Count)
            {
                return null; // Another option, a second TTL, or EX or PX without a number.
            }

            i++;
            ttlMs = TtlOf(command[i], unitMs: isInSeconds ? MsPerSecond : 1);
            if (ttlMs == 0)
            {
                return null;
            }
        }

        return onlyIfAbsent ? Command.PutIfAbsent(key, command[2], ttlMs) : Command.Put(key, command[2], ttlMs);
    }

    // Returns the TTL in milliseconds, or 0 if the text is not a valid TTL.
    private static long TtlOf(ReadOnlyMemory<byte> text, long unitMs) =>
        RespInteger.TryParse(text.Span, out var count) && count > 0 && count <= RecordRules.MaxTtlSeconds * MsPerSecond / unitMs
            ? count * unitMs
            : 0;
}
