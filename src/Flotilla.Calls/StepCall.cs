using Flotilla.Contracts.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls;

/// <summary>A call that executes a repeatable step of a transaction at one shard. It does not follow a slot that has moved away.</summary>
/// <param name="targets">Chooses the replica.</param>
/// <param name="request">The step, and its shard.</param>
public sealed class StepCall(ITargets targets, in ReplicaRequest request) : ClientCall(targets, in request)
{
    /// <summary>Why a request that has waited for a transaction gets no result.</summary>
    public const string KeyIsLocked =
        "a transaction or a long script has kept a key locked; flotilla status shows whether a transaction waits for a shard";

    private protected override Step? Judge(in Outcome outcome, Instant now)
    {
        if (outcome.Code == ResultCode.Locked)
        {
            return End(in outcome, now); // The step has already waited in the lock queue for nearly all of its timeout.
        }

        return Answers.SaidIn(in outcome) is Said.Nothing or Said.NotNow or Said.OtherMode ? null : End(in outcome, now);
    }
}
