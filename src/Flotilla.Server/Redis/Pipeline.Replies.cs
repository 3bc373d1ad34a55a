using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis;

/// <content>Writes the replies in order, up to the first command that has no answer yet.</content>
internal sealed partial class Pipeline
{
    private const int FlushBytes = 32 << 10;
    private const string Partly = "UNCERTAIN keys are changed one by one, and possibly only some of them were changed. The first error: ";

    private int _written; // The number of commands whose replies have been written.

    private async ValueTask ReplyAsync()
    {
        var first = _answered;
        while (_answered < _commands.Count && Commands[_answered].IsAnswered)
        {
            _answered++;
        }

        _client.Trace.End(Commands[first.._answered]);
        while (_written < _answered && _written + PartsOf(in Commands[_written]) is var end && end <= _answered)
        {
            _client.BeginReply(Commands[_written].Entry);
            for (var sendsEach = BeginReply(Commands[_written..end]); _written < end; _written++)
            {
                var sent = sendsEach ? SendAsync(in Commands[_written]) : default;
                _memory.Free(in Commands[_written]);
                Commands[_written] = default;
                await sent;
                await _client.FlushAsync(FlushBytes);
            }

            _client.EndReply();
        }
    }

    private static int PartsOf(in QueuedCommand first) => first.SplitAt == 0 ? 1 : (first.Command.Count - 1) / first.Entry.KeyStep;

    // Writes what the parts of a command have in common. True if the reply of each must follow.
    private bool BeginReply(ReadOnlySpan<QueuedCommand> parts)
    {
        if (parts is [{ SplitAt: 0, Error: null }])
        {
            return true;
        }

        var (sum, hasChanged, error, remark) = (0L, false, (string?)null, (string?)null);
        foreach (ref readonly var part in parts)
        {
            var count = !part.IsValue && part.Reply.Span is [(byte)':', .. var digits, _, _] && RespInteger.TryParse(digits, out var n)
                ? n
                : 1;
            sum += count;
            hasChanged |= part.Data.IsWrite && count > 0 && part.Code.MayHaveWritten();
            (error, remark) = part.Code == ResultCode.Ok ? (error, remark ?? part.Error) : (error ?? part.Error, remark);
        }

        if ((error ?? remark) is { } text)
        {
            // An error that says "nothing was written" would make clients repeat what was done.
            _client.Reply.WriteError(error is not null && hasChanged && parts.Length > 1 ? Partly + text : text);
            return false;
        }

        switch (parts[0].Data.Joining)
        {
            case Joining.Values:
                _client.Reply.WriteArrayHeader(parts.Length);
                return true;
            case Joining.Sum:
                _client.Reply.WriteInteger(sum);
                return false;
            default:
                _client.Reply.WriteSimpleString("OK"u8);
                return false;
        }
    }

    private ValueTask SendAsync(in QueuedCommand command)
    {
        if (command.Data.IsScript)
        {
            return ScriptRequests.ReplyAsync(_client, command.Reply);
        }

        if (!command.IsValue)
        {
            _client.Reply.WriteEncoded(command.Reply.Span);
            return default;
        }

        // Check the permission again, because a client can take any time to read large values.
        return (command.SplitAt > 0 || command.Reply.Length > RequestMemory.Small)
            && _client.Served.Authorizer is { Mode: AuthMode.On } authorizer
            && authorizer.Check(_client.Caller, isWrite: false, RedisDatabase.KeyOf(_client.Prefix, command[1]).Span, "get") is not null
                ? EndConnectionAsync()
                : _client.SendValueAsync(command.Reply);
    }

    private async ValueTask EndConnectionAsync()
    {
        await _client.FlushAsync(); // Earlier replies may be those of writes.
        throw new IOException("The permissions of this client have expired or were revoked.");
    }
}
