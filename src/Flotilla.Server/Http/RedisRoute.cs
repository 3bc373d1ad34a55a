using System.Buffers;
using System.Text;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Redis;
using Flotilla.Server.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Http;

/// <summary>
/// <c>POST /redis</c>: runs the Redis commands with which <c>restore</c> and <c>copy-redis</c> build and compare collections, so that these
/// tools also work at nodes without a Redis port. The body and the response are in RESP, the protocol of Redis. <c>If-Match</c> makes the
/// writes conditional on the version of the first command's first key.
/// </summary>
internal sealed class RedisRoute(IGateway gateway, RequestLimits limits)
{
    // The bytes of the arguments, plus 12 bytes of RESP framing for each.
    private const int MaxBodyBytes = RedisBatch.MaxBytes + (12 * RedisBatch.MaxArguments);
    private const int WriteReplyBytes = 64 << 10;

    private static readonly RespLimits Limits = new() { MaxArguments = RedisBatch.MaxArguments };
    private static readonly string[] Reads = ["lrange", "zrange", "sscan", "hscan", "hmget", "hpttl", "xrange", "xinfo", "xpending"];

    private static readonly string[] Writes =
    [
        "del", "rename", "pexpire", "pexpireat", "persist", "rpush", "sadd", "zadd", "hset", "hpexpireat", "hdel",
        "xadd", "xdel", "xtrim", "xsetid", "xgroup", "xclaim", "xreadgroup",
    ];

    private static readonly string Usage =
        $"The body must be Redis commands: either one of {string.Join(", ", Reads)}, without MATCH and If-Match; or up to "
        + $"{RedisBatch.MaxCommands} of {string.Join(", ", Writes)}. Nothing was written.";

    /// <summary>Runs a command that reads. The value of the answer is its reply.</summary>
    public static async Task<Answer> ReadAsync(IGateway gateway, ReadOnlyMemory<byte>[] command, CallOptions call)
    {
        var answer = await gateway.ExecuteAsync(
            RedisBatch.Of([command], [], new BatchHead(BatchForm.SubBatch, default, IsResp2: true)), call);
        var replies = answer.Result.Code == ResultCode.Ok ? answer.Result.Value : default;
        return WithReplies(answer, RedisBatch.TryTakeReply(ref replies, out var reply, out _) ? reply : default);
    }

    /// <summary>Runs one read, or several writes as a transaction.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        if (!QueryParameters.TryParse(target.Query, Parameters.Forward, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (CallParameters.TryParse(exchange, query, limits, out var call) is { } callProblem)
        {
            return exchange.Fail(Problems.BadRequest, callProblem);
        }

        if (!Condition.TryParse(exchange.Headers, out var condition, out problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        var isConditionSupported = condition.Kind is ConditionKind.None or ConditionKind.VersionIs;
        return isConditionSupported && !exchange.Headers.ContainsKey(IdempotencyHeader.Name)
            ? Run(exchange, condition, call)
            : exchange.Fail(Problems.BadRequest, "This route takes If-Match with one version, but no other condition or Idempotency-Key.");
    }

    // Puts the RESP replies into an answer as its value. If the shard has refused the commands because they exceed a limit, the value of
    // its result is the message. That message is returned as a RESP error, so that the client can retry with fewer elements.
    private static Answer WithReplies(in Answer answer, ReadOnlyMemory<byte> replies) => answer.Result switch
    {
        { Code: ResultCode.BadRequest, Value: { IsEmpty: false } limitMessage } =>
            answer with { Result = new(ResultCode.Ok, default, (byte[])[.. "-ERR "u8, .. limitMessage.Span, .. "\r\n"u8]) },
        { Code: ResultCode.UnsupportedInMode } => answer with { Detail = RedisErrors.NotInMode("a collection", in answer) },
        { Code: not ResultCode.Ok } => answer,
        _ when replies.IsEmpty =>
            answer with { Result = CommandResult.Of(ResultCode.TooLarge), Detail = "The replies are too long. Nothing was written." },
        _ => answer with { Result = answer.Result with { Value = replies } },
    };

    // Whether a command has one of these names and a valid number of arguments. A scan with a MATCH pattern is refused, because matching
    // could hold up the replica. Its options begin after the name, the key and the cursor.
    private static bool IsAmong(string[] names, ReadOnlyMemory<byte>[] command)
    {
        if (DataCommand.Find(command[0].Span) is not { } known || !names.Contains(known.Name, StringComparer.Ordinal))
        {
            return false;
        }

        var isScanWithPattern = known.Name is "sscan" or "hscan"
            && command.Skip(3).Any(static word => Ascii.EqualsIgnoreCase(word.Span, "match"u8));
        return known.Accepts(command.Length) && !isScanWithPattern;
    }

    private static Task Send(HttpExchange exchange, in Answer answer)
    {
        var (code, _, replies) = answer.Result;
        if (code != ResultCode.Ok)
        {
            return RecordAnswers.Failed(exchange, answer);
        }

        var isShort = replies.Length <= Math.Max(WriteReplyBytes, RequestMemory.Small);
        return isShort || exchange.Permit.TryHold(2L * replies.Length)
            ? exchange.Send(200, "application/octet-stream", replies.Span)
            : exchange.Fail(Problems.Overloaded, RecordAnswers.TooManyAnswers);
    }

    // Parses the body into `commands` as it arrives. Returns null, or why the request is refused.
    private static async Task<ProblemKind?> ReadBody(HttpExchange exchange, List<ReadOnlyMemory<byte>[]> commands)
    {
        using var reader = new RespReader(Limits);
        var bytes = 0L;
        var arguments = 0;
        var isWhole = false;
        while (!isWhole)
        {
            var read = await exchange.Body.ReadAsync();
            var length = (int)read.Buffer.Length;
            isWhole = read.IsCompleted;
            read.Buffer.CopyTo(reader.FreeSpace(length + 1).Span);
            reader.Took(length);
            exchange.Body.AdvanceTo(read.Buffer.End);
            bytes += length;
            if (bytes > MaxBodyBytes)
            {
                return Problems.TooLarge;
            }

            if (!exchange.Permit.TryHold(2 * bytes))
            {
                return Problems.Overloaded;
            }

            while (reader.TryRead(out var command))
            {
                commands.Add(RespArguments.Of(command));
                arguments += command.Count;
                if (commands.Count > RedisBatch.MaxCommands || arguments > RedisBatch.MaxArguments)
                {
                    return Problems.BadRequest;
                }
            }
        }

        var isFullyParsed = reader is { Error: null, Waiting: 0 };
        return isFullyParsed && commands.Count > 0 ? null : Problems.BadRequest;
    }

    private async Task Run(HttpExchange exchange, Condition condition, CallOptions call)
    {
        var commands = new List<ReadOnlyMemory<byte>[]>();
        var problem = await ReadBody(exchange, commands);
        if (problem is not null)
        {
            await exchange.Fail(problem, problem == Problems.BadRequest ? Usage : null);
        }
        else if (commands is [var onlyCommand] && condition.Kind == ConditionKind.None && IsAmong(Reads, onlyCommand))
        {
            await Read(exchange, onlyCommand, call);
        }
        else if (commands.TrueForAll(static command => IsAmong(Writes, command)))
        {
            await Write(exchange, commands, condition, call);
        }
        else
        {
            await exchange.Fail(Problems.BadRequest, Usage);
        }
    }

    private async Task Read(HttpExchange exchange, ReadOnlyMemory<byte>[] command, CallOptions call)
    {
        // Only a few large reads may run at once. The permit is released before the wait for the client, which may be slow.
        Task sent;
        using (var permit = await limits.Memory.BeginPageAsync())
        {
            sent = permit is null
                ? exchange.Fail(Problems.Overloaded, RecordAnswers.TooManyAnswers)
                : Send(exchange, await ReadAsync(gateway, command, call));
        }

        await sent;
    }

    private async Task Write(HttpExchange exchange, List<ReadOnlyMemory<byte>[]> commands, Condition condition, CallOptions call)
    {
        var key = DataCommand.Find(commands[0][0].Span)!.KeysOf(commands[0]).FirstOrDefault();
        var head = new BatchHead(BatchForm.Transaction, default, WriteReplyBytes, IsResp2: true);

        // If-Match works like WATCH: the transaction runs only if the key still has that version.
        var batch = RedisBatch.Of(commands, condition.Kind == ConditionKind.None ? [] : [(key, condition.Version)], head);
        var answer = await gateway.ExecuteAsync(batch, call);
        var replies = new ArrayBufferWriter<byte>();
        foreach (var reply in RedisBatch.RepliesOf(answer.Result))
        {
            replies.Write(reply.Span);
        }

        exchange.ResponseHeaders.ETag = replies.WrittenCount > 0 ? $"\"{answer.Result.Version}\"" : null;
        await Send(exchange, WithReplies(answer, replies.WrittenMemory));
    }
}
