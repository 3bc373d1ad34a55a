using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards;
using Flotilla.Shards.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// Bounds the memory of replies with long values, for which a client can ask with a few bytes.
/// <list type="number">
/// <item>GET and MGET send such a value from its record, without a copy.</item>
/// <item>A Redis batch copies the values that it returns. It can't be refused afterwards, because it has written. So it gets the memory
/// for the longest values before it runs, or waits for one of the turns of pages.</item>
/// <item>All other replies count while they wait for their client (<see cref="ClientStream.SendAsync"/>).</item>
/// </list>
/// </summary>
internal static class LongReplies
{
    /// <summary>The approximate bytes of the request and the answer for one key.</summary>
    private const long KeyBytes = 512;

    /// <summary>Reserves the memory for a command with many keys, each of which is a request. Returns the error if there is none.</summary>
    public static string? Refusal(RedisClient client, RedisCommand entry, RespCommand command) =>
        entry is { Plain: not PlainCommand.None, LastKey: < 0 } && !client.Transaction.IsOpen
        && (command.Count / entry.KeyStep * KeyBytes) is > RequestMemory.Small and var bytes && !client.TryHold(bytes)
            ? $"OOM {RedisErrors.NoMemory}" : null;

    /// <summary>Whether these answers to gets have no error, and too many bytes to be copied.</summary>
    public static bool AreLong(ArraySegment<Answer> answers)
    {
        var bytes = 0L;
        foreach (ref readonly var answer in answers.AsSpan())
        {
            if (answer.Result.Code is not (ResultCode.Ok or ResultCode.NotFound))
            {
                return false;
            }

            bytes += IsString(in answer) ? answer.Result.Value.Length : 0;
        }

        return bytes > RequestMemory.Small;
    }

    /// <summary>Sends the values of answers to gets that have no error, one after the other.</summary>
    /// <exception cref="IOException">The connection is broken, or the right to read a key has ended since.</exception>
    public static async ValueTask SendAsync(
        RedisClient client, IEnumerable<ReadOnlyMemory<byte>> keys, ArraySegment<Answer> answers, bool isArray)
    {
        if (isArray)
        {
            client.Reply.WriteArrayHeader(answers.Count);
        }

        foreach (var (key, answer) in keys.Zip(answers))
        {
            if (client.Served.Gate is { Mode: AuthMode.On } gate
                && gate.Check(client.Caller, isWrite: false, key.Span, "get") is not null)
            {
                await client.FlushAsync(); // Earlier replies may be those of writes.
                throw new IOException("The rights of this client have ended.");
            }

            if (IsString(in answer))
            {
                await client.SendValueAsync(answer.Result.Value);
            }
            else
            {
                client.Reply.WriteNull();
            }
        }
    }

    /// <summary>Whether the reply to this command can have a record's value, if it runs in a Redis batch.</summary>
    public static bool ReturnsValue(RedisCommand entry, RespCommand command)
    {
        var returns = entry.Data is { IsWrite: false } || entry.Name is "getex" or "getset" or "getdel";
        for (var i = 3; entry.Plain == PlainCommand.Set && i < command.Count; i++)
        {
            returns |= ConnectionCommands.Is(command[i], "get");
        }

        return returns;
    }

    /// <summary>Reserves the memory for the reply to a Redis batch, if it needs any.</summary>
    public static bool TryReserve(RedisClient client, RedisCommand entry, RespCommand command)
    {
        var values = entry.Name == "exec" ? client.Transaction.Values
            : entry.Data is { IsWrite: true } && ReturnsValue(entry, command) ? 1 : 0;
        return values == 0
            || TryReserve(client, Math.Min((long)values * client.Server.Options.MaxValueBytes, 2L * ReplicaOptions.LongestValueBytes));
    }

    /// <summary>Reserves memory that a client may need, until its replies are sent. Leaves half of it to what can't wait.</summary>
    public static bool TryReserve(RedisClient client, long bytes) =>
        client.Server.Options.Memory is var memory && memory.Held + bytes <= memory.MaxBytes / 2 && client.TryHold(bytes);

    /// <summary>Carries out one command, once there is memory for its reply.</summary>
    public static ValueTask RunAsync(RedisClient client, RedisCommand entry, RespCommand command) =>
        TryReserve(client, entry, command) ? entry.Run(client, command) : RunInTurnAsync(client, entry, command);

    private static async ValueTask RunInTurnAsync(RedisClient client, RedisCommand entry, RespCommand command)
    {
        using var turn = await client.Server.Options.Memory.BeginPageAsync();
        await (turn is null ? client.Fail(client.Transaction.Refuse(command, $"OOM {RedisErrors.NoMemory}"))
            : entry.Run(client, command));
    }

    private static bool IsString(in Answer answer) =>
        answer.Result.Code == ResultCode.Ok && RecordTypes.Of(answer.Result.Value.Span) == RecordType.String;
}
