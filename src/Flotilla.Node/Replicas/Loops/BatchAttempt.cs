using Flotilla.Calls;
using Flotilla.Machines.Sockets;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>Several writes of a gateway in this process, as one input of the loop. The gateway wakes once, after the last answer.</summary>
internal sealed class BatchAttempt(ShardBatch batch) : Attempt(batch.RequestOf(0))
{
    private readonly Completion<bool> _ended = new();
    private readonly bool[] _isAnswered = new bool[batch.Commands.Length];
    private int _answeredCount;

    /// <summary>Completes when the batch has all its outcomes; await it once.</summary>
    public ValueTask<bool> Ended => _ended.Result;

    /// <inheritdoc/>
    public override int Count => _isAnswered.Length;

    /// <inheritdoc/>
    public override Command CommandAt(int position) => batch.Commands[position];

    /// <inheritdoc/>
    public override void Complete(in Outcome outcome)
    {
        // Stop with the last answer, which wakes the gateway.
        for (var position = 0; _answeredCount < Count; position++)
        {
            if (!_isAnswered[position])
            {
                Complete(position, in outcome);
            }
        }
    }

    /// <inheritdoc/>
    public override void Complete(int position, in Outcome outcome)
    {
        var detail = outcome.Detail ?? DetailOf(outcome.Result.Code);
        batch.Outcomes[position] = outcome with { Leader = batch.Target.Leader, Detail = detail };
        _isAnswered[position] = true;
        _answeredCount++;
        if (_answeredCount == Count)
        {
            _ended.Set(true);
        }
    }
}
