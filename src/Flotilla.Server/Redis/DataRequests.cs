using Flotilla.Node;
using Flotilla.Shards;
using Flotilla.Shards.Redis;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <summary>
/// Carries out commands about the content of records. What only reads fetches the records, and runs here. What writes runs on the replicas
/// of its keys' shard, as an entry of its log.
/// </summary>
internal static class DataRequests
{
    /// <summary>The answer when a page of records has waited too long for its turn.</summary>
    public static ScanAnswer TooManyPages { get; } = new(ResultCode.Overloaded, [], null, default, default, null, RedisErrors.NoMemory);

    /// <summary>Carries out one command, and writes its reply.</summary>
    public static async ValueTask RunAsync(RedisClient client, RespCommand command)
    {
        var data = DataCommand.Find(command[0].Span)!;
        var arguments = ArgumentsOf(command);
        if (data.IsWrite)
        {
            Reply(client, await client.Served.Gateway.ExecuteAsync(RedisBatch.Of([arguments], []), client.Options));
        }
        else
        {
            if (ConnectionCommands.Is(command[0], "hscan"))
            {
                await Task.Yield(); // Matching a pattern may take too long for a loop.
            }

            await ReadAsync(client, data, arguments);
        }
    }

    /// <summary>The arguments as a list.</summary>
    public static ReadOnlyMemory<byte>[] ArgumentsOf(RespCommand command)
    {
        var arguments = new ReadOnlyMemory<byte>[command.Count];
        for (var i = 0; i < arguments.Length; i++)
        {
            arguments[i] = command[i];
        }

        return arguments;
    }

    /// <summary>Writes the reply to a Redis batch of one command.</summary>
    public static void Reply(RedisClient client, in Answer answer)
    {
        if (answer.Result.Code == ResultCode.Ok)
        {
            client.Reply.WriteEncoded(RedisBatch.RepliesOf(answer.Result)[0].Span);
        }
        else
        {
            client.Reply.WriteError(RedisErrors.OfRedisBatch(in answer));
        }
    }

    /// <summary>Writes the reply to a command that reads one value, from the answer to a get.</summary>
    public static void ReplyToRead(RedisClient client, RespCommand command, in Answer answer)
    {
        var (code, version, value) = answer.Result;
        if (code is ResultCode.Ok or ResultCode.NotFound)
        {
            Data.Record[] records = code == ResultCode.Ok ? [new(command[1], value, version, ExpiresAtMs: 0)] : [];
            client.Reply.WriteEncoded(RedisBatch.Read(ArgumentsOf(command), records, nowMs: 0).Span);
        }
        else
        {
            client.Reply.WriteError(RedisErrors.Of(in answer));
        }
    }

    private static async ValueTask ReadAsync(RedisClient client, DataCommand data, ReadOnlyMemory<byte>[] arguments)
    {
        var keys = data.KeysOf(arguments).ToArray();
        using var page = await client.Server.Options.Memory.BeginPageAsync();
        var answer = page is null ? TooManyPages : await client.Served.Gateway.GetManyAsync(keys, client.Options);
        if (answer.Code == ResultCode.Ok)
        {
            client.Meter.CountLookups(keys.Length, answer.Records.Count);
            var nowMs = Machine.Current.GetUtcNow().ToUnixTimeMilliseconds();
            client.Reply.WriteEncoded(RedisBatch.Read(arguments, answer.Records, nowMs).Span);
        }
        else
        {
            client.Reply.WriteError(RedisErrors.Of(answer.Code, answer.Detail));
        }
    }
}
