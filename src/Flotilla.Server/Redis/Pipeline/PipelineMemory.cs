using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Server.Redis.Pipeline;

/// <summary>
/// Tracks the memory for the commands that a client's <see cref="CommandPipeline"/> executes together, and for their replies. Values are
/// expected to be as large as in the previous round. When memory is short, rounds get smaller.
/// </summary>
internal sealed class PipelineMemory(ClientMemory client, int maxValueBytes) : IMemoryBudget
{
    /// <summary>The approximate memory of a command in flight, without its value.</summary>
    public const int CommandBytes = 1024;

    private const int MaxSpareBytes = 64 << 10;

    private readonly int _maxValueBytes = maxValueBytes;
    private long _reservedBytes = RequestMemory.Small; // The bytes that the pipeline may use. A small amount needs no reservation.
    private long _unwrittenBytes; // The bytes of replies that have not been written yet.
    private int? _longestReply; // The size of the largest reply in this round.

    /// <summary>The expected length of a value.</summary>
    public int ValueBytes { get; private set; } = maxValueBytes;

    /// <inheritdoc/>
    public int BytesOf(in QueuedCommand command) => CommandBytes + (ReturnsValue(in command) ? ValueBytes : 0);

    /// <inheritdoc/>
    public bool TryFit(long bytes)
    {
        var neededBytes = _unwrittenBytes + bytes;
        if (neededBytes > _reservedBytes)
        {
            // Reserve some spare bytes, so that the pipeline seldom has to ask the process's RequestMemory.
            var additionalBytes = neededBytes - _reservedBytes + Math.Min(bytes, MaxSpareBytes);
            if (client.TryReserve(additionalBytes))
            {
                _reservedBytes += additionalBytes;
            }
        }

        return neededBytes <= _reservedBytes;
    }

    /// <summary>Waits until memory is reserved for the largest possible reply to a write. False if that takes too long.</summary>
    public async ValueTask<bool> TryFitLongestAsync()
    {
        const int longest = RedisBatch.MaxReplyBytes;
        if (!await client.TryReserveForWriteAsync(longest))
        {
            return false;
        }

        _reservedBytes = Math.Max(_reservedBytes, longest);
        return true;
    }

    /// <summary>Counts a reply until it is written. False if there is no memory for it.</summary>
    public bool TryHold(ref QueuedCommand command)
    {
        var missingBytes = _unwrittenBytes + command.Reply.Length - _reservedBytes;
        if (missingBytes > 0 && !client.TryHold(missingBytes))
        {
            return false;
        }

        command.HeldBytes = command.Reply.Length;
        _unwrittenBytes += command.Reply.Length;
        _reservedBytes += Math.Max(0, missingBytes);
        return true;
    }

    /// <summary>Frees the memory of a reply that has been written.</summary>
    public void Free(in QueuedCommand command) => _unwrittenBytes -= command.HeldBytes;

    /// <summary>
    /// Records the reply size of a command in this round. A missing reply may have been too large, so it counts as the maximum.
    /// </summary>
    public void Note(in QueuedCommand command)
    {
        if (ReturnsValue(in command))
        {
            var hasReply = command is { IsAnswered: true, Code: not ResultCode.Overloaded };
            _longestReply = Math.Max(_longestReply ?? 0, hasReply ? command.Reply.Length : _maxValueBytes);
        }
    }

    /// <summary>Expects the values of the next round to be as large as the largest reply of the round that has ended.</summary>
    public void EndRound()
    {
        ValueBytes = _longestReply ?? ValueBytes;
        _longestReply = null;
    }

    /// <summary>Resets the counters once all replies are written. The client releases the reserved memory itself.</summary>
    public void End()
    {
        _reservedBytes = RequestMemory.Small;
        _unwrittenBytes = 0;
    }

    private static bool ReturnsValue(in QueuedCommand command) => LongReplies.ReturnsValue(command.Data, command.Command);
}
