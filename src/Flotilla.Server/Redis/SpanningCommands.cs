using Flotilla.Raft.Membership;
using Flotilla.Shards;
using Flotilla.Shards.Redis;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Redis;

/// <summary>Commands whose keys have several slots. Each is a transaction, or a read of one moment.</summary>
internal static class SpanningCommands
{
    private static readonly byte[] SetMany = "MSET"u8.ToArray();
    private static readonly byte[] Zero = ":0\r\n"u8.ToArray();
    private static readonly byte[] One = ":1\r\n"u8.ToArray();

    /// <summary>Whether a command can be one.</summary>
    public static bool Fits(RedisClient client, in QueuedCommand command) =>
        (command.Data.Joining != Joining.None || command.Data.Name is "msetnx" or "rename" or "renamenx" or "copy")
        && command.Keys <= ScanRequest.MaxKeys && client.SpansSlots && client.HasUsualSizes(in command)
        && client.LevelOf(Slot.Of(command[1].Span)) >= FormatLevel.Transactions;

    /// <summary>Carries one out that writes, and returns it with its answer.</summary>
    public static async ValueTask<QueuedCommand> WriteAsync(RedisClient client, QueuedCommand command)
    {
        var (arguments, isIfAbsent) = (command.Arguments(), command.Data.Name == "msetnx");
        if ((arguments.Length - 1) % command.Entry.KeyStep != 0)
        {
            command.Fail(ResultCode.BadRequest, DataErrors.WrongCount(command.Data.Name));
            return command;
        }

        var absent = isIfAbsent ? command.Data.KeysOf(arguments).Select(static key => (key, Version.None)).ToArray() : [];
        arguments[0] = isIfAbsent ? SetMany : arguments[0];
        var request = RedisBatch.Of([arguments], absent, client.HeadOf(BatchForm.Transaction));
        var answer = await client.Served.Gateway.ExecuteAsync(request, client.Options);
        switch (answer.Result.Code)
        {
            case ResultCode.Ok:
                command.Answer(isIfAbsent ? One : RedisBatch.RepliesOf(answer.Result)[0]);
                break;
            case ResultCode.VersionMismatch:
                command.Answer(Zero);
                break;
            default:
                // Records that do not fit into memory together are above a limit, like too many keys.
                var isTooLarge = answer.Result is { Code: ResultCode.Overloaded, Version.Counter: > 0 };
                command.Fail(isTooLarge ? ResultCode.TooLarge : answer.Result.Code, RedisErrors.OfRedisBatch(client, in answer));
                break;
        }

        return command;
    }
}
