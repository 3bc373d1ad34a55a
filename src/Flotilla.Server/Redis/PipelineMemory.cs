using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards;

namespace Flotilla.Server.Redis;

/// <summary>
/// The memory for the requests that a client's <see cref="Pipeline"/> carries out together, and for their values. It expects values as long
/// as those of the last batch. Without free memory, batches get shorter.
/// </summary>
internal sealed class PipelineMemory(RedisClient client)
{
    /// <summary>The approximate bytes of a request that is under way, without its value.</summary>
    private const int RequestBytes = 1024;

    private long _bytes = RequestMemory.Small;
    private int _valueBytes = client.Server.Options.MaxValueBytes;

    /// <summary>Reserves memory for a batch of so many requests. False if there is none.</summary>
    public bool TryFit(int requests)
    {
        var needed = (long)requests * (RequestBytes + _valueBytes);
        if (needed <= _bytes)
        {
            return true;
        }

        // The reservation about doubles, so that the pipeline seldom asks the RequestMemory of the process for more.
        var fits = LongReplies.TryReserve(client, needed);
        _bytes += fits ? needed : 0;
        return fits;
    }

    /// <summary>Ends a batch. Reserves memory for copied values that are longer than expected, and refuses those without any.</summary>
    public void Keep(List<Command> commands, Answer[] answers)
    {
        var left = _bytes;
        (_bytes, _valueBytes) = (RequestMemory.Small, 0);
        for (var i = 0; i < answers.Length; i++)
        {
            ref var answer = ref answers[i];
            var length = answer.Result.Value.Length;
            _valueBytes = Math.Max(_valueBytes, answer.Result.Code == ResultCode.Overloaded ? client.Server.Options.MaxValueBytes : length);

            // Only a get may be refused now: the error says that nothing was written.
            var isCopy = commands[i].Kind == CommandKind.Get && (answer.HoldsValue || length < Data.Record.LongBytes);
            if (isCopy && (left -= length) < 0 && !client.TryHold(length))
            {
                answer = answer with { Result = CommandResult.Of(ResultCode.Overloaded), Detail = RedisErrors.NoMemory };
            }
        }
    }
}
