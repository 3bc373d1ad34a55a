using Flotilla.Contracts.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls;

/// <summary>
/// Sends one step of a transaction (a request of its two-phase commit) to one shard. Steps are idempotent, so the call retries after a lost
/// reply or a temporary refusal, and needs no session. If the slot has moved to another shard, the call does not follow it, but returns the
/// refusal.
/// </summary>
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

        // Null means a retry: there was no reply, the shard cannot serve right now, or it is switching modes.
        return Answers.SaidIn(in outcome) is Said.Nothing or Said.NotNow or Said.OtherMode ? null : End(in outcome, now);
    }
}
