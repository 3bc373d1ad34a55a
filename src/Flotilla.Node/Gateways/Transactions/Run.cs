using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;

namespace Flotilla.Node.Gateways.Transactions;

/// <summary>
/// The state of one cross-shard transaction in the <see cref="Coordinator"/>, kept from one attempt at two-phase commit to the next.
/// </summary>
internal sealed record Run(Command Request, CallOptions Options, Instant Deadline)
{
    private static readonly Outcome TimedOutOnLocks =
        Outcome.Of(ResultCode.NoQuorum, $"time ran out; nothing was written: {StepCall.KeyIsLocked}");

    /// <summary>When the request began. Its age gives it priority in conflicts with other transactions.</summary>
    public ClockReading Born { get; } = NodeClock.Read();

    /// <summary>
    /// A hash of the request, which detects the reuse of its idempotency key for another request; zero without such a key.
    /// </summary>
    public UInt128 Digest { get; } = Request.WriteIdentity is null ? default : Request.Digest();

    /// <summary>The timeout of the next attempt. It doubles after a slow attempt.</summary>
    public int TimeoutMs { get; set; } = TransactionAttempt.FirstTimeoutMs;

    /// <summary>Earlier MSETs of the same keys that were merged into this transaction, and commit with it; oldest first.</summary>
    public BlindWrite[] Overwritten { get; init; } = [];

    /// <summary>The request is an MSET that has waited in the queue, and may have shared its transaction with others.</summary>
    public bool WasMerged { get; set; }

    /// <summary>How the next attempt locks its keys.</summary>
    public Locking Locking { get; set; }

    /// <summary>The attempt that is known to have committed; null for none.</summary>
    public UInt128? Committed { get; set; }

    /// <summary>Whether the request's idempotency key may have a result already, or may still get one from an earlier attempt.</summary>
    public bool IsInDoubt { get; set; } = Options.IsRetry;

    /// <summary>The refusal to return if the deadline passes.</summary>
    public Outcome Obstacle { get; set; } = TimedOutOnLocks;

    /// <summary>The outcome to give up with: the refusal, or indeterminate if an earlier attempt may have committed.</summary>
    public Outcome Refused(in Outcome refusal) => IsInDoubt
        ? Outcome.Of(ResultCode.Indeterminate, "an attempt at the transaction ended without an answer, and no later one got through")
        : refusal;

    /// <summary>
    /// Takes a shard's answer to a Prepare (the first phase), and updates <see cref="Obstacle"/>. Returns the final outcome of the request,
    /// or null if another attempt may do better.
    /// </summary>
    public Outcome? Judge(Outcome answer)
    {
        Obstacle = answer.Code switch
        {
            ResultCode.Ok or ResultCode.VersionMismatch => Obstacle, // The obstacle stays as it is.
            ResultCode.Locked => TimedOutOnLocks,
            // If time ran out after an overload, the overload tells the client more.
            ResultCode.NoQuorum when NodeClock.Now >= Deadline && Obstacle.Code == ResultCode.Overloaded => Obstacle,
            ResultCode.NotOwner or ResultCode.SlotMoving => Outcome.Of(ResultCode.SlotMoving, null),
            _ => answer,
        };

        // A busy shard lets a Prepare wait only until the attempt times out. The request may have time left for another attempt.
        var timedOutAtBusyShard = Obstacle.Result.Reason is Reason.Busy(BusyCause.Scripts or BusyCause.LargeWrites or BusyCause.Checkpoint);
        var mayRetry = IsInDoubt || timedOutAtBusyShard || Obstacle.Code is ResultCode.NoQuorum or ResultCode.SlotMoving;
        return mayRetry ? null : Obstacle;
    }
}
