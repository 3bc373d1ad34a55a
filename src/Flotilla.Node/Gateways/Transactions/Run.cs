using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>What the attempts of one request have in common.</summary>
internal sealed record Run(Command Request, CallOptions Options, Instant Deadline)
{
    private static readonly Outcome Conflicts =
        Outcome.Of(ResultCode.NoQuorum, $"time ran out; nothing was written: {StepCall.KeyIsLocked}");

    public ClockReading Born { get; } = NodeClock.Read();

    public UInt128 Digest { get; } = Request.WriteIdentity is null ? default : Request.Digest();

    public int TimeoutMs { get; set; } = TransactionAttempt.FirstTimeoutMs;

    /// <summary>Earlier writes of the same keys that commit with the request, oldest first.</summary>
    public BlindWrite[] Overwritten { get; init; } = [];

    /// <summary>The request is an MSET that has waited in the queue, and may have shared its transaction with others.</summary>
    public bool WasMerged { get; set; }

    public Locking Locking { get; set; }

    /// <summary>The attempt that is known to have committed; null for none.</summary>
    public UInt128? Committed { get; set; }

    /// <summary>Whether the request's idempotency key may have a result already, or may still get one from an earlier attempt.</summary>
    public bool IsInDoubt { get; set; } = Options.IsRetry;

    /// <summary>The refusal to return if the deadline passes.</summary>
    public Outcome Obstacle { get; set; } = Conflicts;

    public Outcome Refused(in Outcome refusal) => IsInDoubt
        ? Outcome.Of(ResultCode.Indeterminate, "an attempt at the transaction ended without an answer, and no later one got through")
        : refusal;

    /// <summary>Returns the final outcome of the request after this answer to a Prepare; null if another attempt may do better.</summary>
    public Outcome? Judge(Outcome answer)
    {
        Obstacle = answer.Code switch
        {
            ResultCode.Ok or ResultCode.VersionMismatch => Obstacle,
            ResultCode.Locked => Conflicts,
            ResultCode.NoQuorum when NodeClock.Now >= Deadline && Obstacle.Code == ResultCode.Overloaded => Obstacle,
            ResultCode.NotOwner or ResultCode.SlotMoving => Outcome.Of(ResultCode.SlotMoving, null),
            _ => answer,
        };

        // A Prepare waits only for the timeout of its attempt, and the request may have more time.
        var hasWaited = Obstacle.Result.Reason is Reason.Busy(BusyCause.Scripts or BusyCause.LargeWrites or BusyCause.Checkpoint);
        return IsInDoubt || hasWaited || Obstacle.Code is ResultCode.NoQuorum or ResultCode.SlotMoving ? null : Obstacle;
    }
}
