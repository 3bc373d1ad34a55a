using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Redis;
using Flotilla.Server.Redis.Commands;
using Flotilla.Server.Redis.Pipeline;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>
/// Writes the replies of a <see cref="CommandPipeline"/> in the order of its commands. A command with several keys, such as <c>MGET</c> or
/// <c>DEL</c>, may have been split into one part for each key. The replies to these parts are joined into the one reply that the client
/// expects. Not thread-safe.
/// </summary>
internal sealed class PipelineReplies(RedisClient client, CommandPipeline pipeline)
{
    private const int FlushBytes = 32 << 10;
    private const string PartlyAppliedPrefix =
        "UNCERTAIN keys are changed one by one, and possibly only some of them were changed. The first error: ";

    private int _writtenCount; // The number of commands whose replies have been written.

    /// <summary>True if the replies to all commands of the pipeline have been written.</summary>
    public bool AreAllWritten => _writtenCount == pipeline.Count;

    /// <summary>Writes replies, up to the first command that has no answer yet.</summary>
    public async ValueTask WriteAnsweredAsync()
    {
        client.Trace.End(pipeline.TakeAnswered());
        while (_writtenCount < pipeline.AnsweredCount)
        {
            var end = _writtenCount + PartsOf(in pipeline.Commands[_writtenCount]);
            if (end > pipeline.AnsweredCount)
            {
                return;
            }

            var entry = pipeline.Commands[_writtenCount].Entry;
            var command = pipeline.Commands[_writtenCount].Command;
            client.Replies.Begin(entry);
            var sendsEachPart = BeginReply(pipeline.Commands[_writtenCount..end]);
            for (; _writtenCount < end; _writtenCount++)
            {
                var sent = sendsEachPart ? SendAsync(in pipeline.Commands[_writtenCount]) : default;
                pipeline.Release(_writtenCount);
                await sent;
                await client.FlushAsync(FlushBytes);
            }

            client.Replies.End();
            if (client.Tracking.IsActive)
            {
                await client.Tracking.AfterReplyAsync(entry, command);
            }
        }
    }

    /// <summary>Starts again at the first command, after the pipeline has been cleared.</summary>
    public void Reset() => _writtenCount = 0;

    // The number of parts of a command: 1 if it was not split (SplitAt is 0), and otherwise one for each key.
    private static int PartsOf(in QueuedCommand first) => first.SplitAt == 0 ? 1 : (first.Command.Count - 1) / first.Entry.KeyStep;

    // The number in an integer reply, which has the form ":123\r\n". Any other reply counts as 1.
    private static long CountIn(in QueuedCommand part) =>
        !part.IsValue && part.Reply.Span is [(byte)':', .. var digits, _, _] && RespInteger.TryParse(digits, out var count) ? count : 1;

    // Writes the joined reply of a command, or its array header. True if the reply of each part must follow.
    private bool BeginReply(ReadOnlySpan<QueuedCommand> parts)
    {
        if (parts is [{ SplitAt: 0, Error: null }])
        {
            return true; // The command was not split and has succeeded, so its own reply is sent unchanged.
        }

        var sum = 0L;
        var hasChanged = false;
        string? requestError = null; // The first error of a part whose request has failed.
        string? commandError = null; // The first error of a part whose request has succeeded. It is used only if no request has failed.
        foreach (ref readonly var part in parts)
        {
            var count = CountIn(in part);
            sum += count;
            hasChanged |= part.Data.IsWrite && count > 0 && part.Code.MayHaveWritten();
            if (part.Code == ResultCode.Ok)
            {
                commandError ??= part.Error;
            }
            else
            {
                requestError ??= part.Error;
            }
        }

        if ((requestError ?? commandError) is { } error)
        {
            // An error that says "nothing was written" would make clients repeat the parts that were executed.
            var isPartlyApplied = requestError is not null && hasChanged && parts.Length > 1;
            client.Reply.WriteError(isPartlyApplied ? PartlyAppliedPrefix + error : error);
            return false;
        }

        switch (parts[0].Data.Joining)
        {
            case Joining.Values:
                client.Reply.WriteArrayHeader(parts.Length);
                return true;
            case Joining.Sum:
                client.Reply.WriteInteger(sum);
                return false;
            default:
                client.Reply.WriteSimpleString("OK"u8);
                return false;
        }
    }

    private ValueTask SendAsync(in QueuedCommand command)
    {
        if (command.Data.IsScript)
        {
            ScriptCommands.Reply(client, command.Data, command.Command, command.Reply);
            return ValueTask.CompletedTask;
        }

        if (!command.IsValue)
        {
            client.Reply.WriteEncoded(command.Reply.Span);
            return default;
        }

        // Check the permission again if the value is large, or is one of several in a split command. A client that reads slowly can delay
        // such a reply for any length of time, and may have lost its permission meanwhile.
        var state = client.State;
        var mayBeLate = command.SplitAt > 0 || command.Reply.Length > RequestMemory.Small;
        var hasLostPermission = mayBeLate
            && client.Served.Authorizer is { Mode: AuthMode.On } authorizer
            && authorizer.Check(state.Caller, isWrite: false, RedisDatabase.KeyOf(state.Prefix, command[1]).Span, "get") is not null;
        return hasLostPermission ? EndConnectionAsync() : client.Replies.SendValueAsync(command.Reply);
    }

    private async ValueTask EndConnectionAsync()
    {
        await client.FlushAsync(); // Earlier replies may be those of writes.
        throw new IOException("The permissions of this client have expired or were revoked.");
    }
}
