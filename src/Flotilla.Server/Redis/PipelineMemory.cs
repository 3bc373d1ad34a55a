using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis;

/// <summary>
/// The memory for the commands that a client's <see cref="Pipeline"/> carries out together, and for their replies. It expects values as
/// long as those of the last round. Without free memory, rounds get shorter.
/// </summary>
internal sealed class PipelineMemory(RedisClient client)
{
    /// <summary>The approximate bytes of a command that is under way, without its value.</summary>
    public const int CommandBytes = 1024;

    private const int MaxSpareBytes = 64 << 10;

    private long _reserved = RequestMemory.Small;
    private long _held;
    private int? _longest; // in this round

    /// <summary>The expected length of a value.</summary>
    public int ValueBytes { get; private set; } = client.Server.Options.MaxValueBytes;

    /// <summary>The expected bytes of a command with its reply.</summary>
    public int BytesOf(in QueuedCommand command) => CommandBytes + (Returns(in command) ? ValueBytes : 0);

    /// <summary>Reserves memory for a round of so many bytes. False if there is none.</summary>
    public bool TryFit(long bytes)
    {
        // It takes some more, so that the pipeline seldom asks the RequestMemory of the process.
        var more = _held + bytes - _reserved + Math.Min(bytes, MaxSpareBytes);
        _reserved += _held + bytes > _reserved && LongReplies.TryReserve(client, more) ? more : 0;
        return _held + bytes <= _reserved;
    }

    /// <summary>Waits for the memory for the longest reply to a write. False if that takes too long.</summary>
    public async ValueTask<bool> TryFitLongestAsync()
    {
        const int longest = RedisBatch.MaxReplyBytes;
        if (!await LongReplies.TryReserveForWriteAsync(client, longest))
        {
            return false;
        }

        _reserved = Math.Max(_reserved, longest);
        return true;
    }

    /// <summary>Counts a reply until it is written. False if there is no memory for it.</summary>
    public bool TryHold(ref QueuedCommand command)
    {
        var missing = _held + command.Reply.Length - _reserved;
        if (missing > 0 && !client.TryHold(missing))
        {
            return false;
        }

        (command.HeldBytes, _held, _reserved) = (command.Reply.Length, _held + command.Reply.Length, _reserved + Math.Max(0, missing));
        return true;
    }

    /// <summary>A reply is written.</summary>
    public void Free(in QueuedCommand command) => _held -= command.HeldBytes;

    /// <summary>A command was in this round. If it has no reply, that may have been too long.</summary>
    public void Note(in QueuedCommand command)
    {
        if (Returns(in command))
        {
            var hasReply = command is { IsAnswered: true, Code: not ResultCode.Overloaded };
            _longest = Math.Max(_longest ?? 0, hasReply ? command.Reply.Length : client.Server.Options.MaxValueBytes);
        }
    }

    public void EndRound() => (ValueBytes, _longest) = (_longest ?? ValueBytes, null);

    /// <summary>All replies are written, and the client returns what was reserved.</summary>
    public void End() => (_reserved, _held) = (RequestMemory.Small, 0);

    private static bool Returns(in QueuedCommand command) => LongReplies.ReturnsValue(command.Data, command.Command);
}
