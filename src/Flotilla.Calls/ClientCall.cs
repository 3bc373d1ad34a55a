using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls;

/// <summary>What the host must do next for a call.</summary>
public enum Step : byte
{
    /// <summary>
    /// Send <see cref="ClientCall.Attempt"/> to <see cref="ClientCall.Target"/>, then pass the outcome to
    /// <see cref="ClientCall.Answered"/>.
    /// </summary>
    Send,

    /// <summary>
    /// Wait for <see cref="ClientCall.News"/>, at most for <see cref="ClientCall.WaitMs"/>, then call <see cref="ClientCall.Next"/>.
    /// </summary>
    Wait,

    /// <summary>The call has finished. Return <see cref="ClientCall.Outcome"/> to the client.</summary>
    Done,
}

/// <summary>
/// Routes one client request to the right replica, and retries it until it has an answer or its deadline passes
/// (docs/internals/write-deduplication.md). A call is a deterministic state machine. Its <i>host</i>, the code that owns the threads, the
/// clock and the network, reports what happened, and the call returns the next <see cref="Step"/>.
/// </summary>
public abstract class ClientCall
{
    private readonly ITargets _targets;
    private RetryPolicy? _retryPolicy;
    private Target _target;
    private ReplicaRequest _attempt;
    private Outcome _outcome;

    private protected ClientCall(ITargets targets, in ReplicaRequest request)
    {
        _targets = targets;
        Wanted = request;
    }

    /// <summary>Where to send the next attempt.</summary>
    public ref readonly Target Target => ref _target;

    /// <summary>The request to send as the next attempt.</summary>
    public ref readonly ReplicaRequest Attempt => ref _attempt;

    /// <summary>The final outcome, once the call has finished.</summary>
    public ref readonly Outcome Outcome => ref _outcome;

    /// <summary>How long to wait, in milliseconds; may be unlimited.</summary>
    public double WaitMs { get; private protected set; }

    /// <summary>The change notification from <see cref="ITargets"/> that ends the wait early; null if there is none.</summary>
    public object? News { get; private protected set; }

    /// <summary>The wait also ends when any call from <see cref="Sessions.SessionBook.TakeDue"/> finishes.</summary>
    public bool WaitsForSession { get; private protected set; }

    /// <summary>When the answer is due.</summary>
    public Instant Deadline => Wanted.Deadline;

    /// <summary>The client's request in its current form, from which each attempt is derived.</summary>
    private protected ReplicaRequest Wanted { get; set; }

    /// <summary>The retry state that earlier attempts have built up. Created on first use.</summary>
    private protected RetryPolicy RetryPolicy => _retryPolicy ??= new RetryPolicy();

    /// <summary>Starts the call, or resumes it after a wait. After the deadline, the call ends as soon as nothing is in flight.</summary>
    public Step Next(Instant now)
    {
        _attempt = _retryPolicy?.Next(Wanted) ?? Wanted;
        _target = _targets.Choose(in _attempt, _retryPolicy?.Hint ?? default, _retryPolicy?.Attempts ?? 0);
        return _target.IsReachable ? Send(now) : WaitOrRedirect(now);
    }

    /// <summary>Processes the outcome of an attempt. If no reply will ever arrive, the host passes an indeterminate outcome.</summary>
    public Step Answered(in Outcome outcome, Instant now)
    {
        if (Judge(in outcome, now) is { } decided)
        {
            return decided;
        }

        RetryPolicy.Note(in _target, in outcome);
        if (OutcomeInsteadOfRetry(in outcome) is { } end)
        {
            return End(in end, now);
        }

        // Without forwarding, check whether the request now belongs to another node. If so, the client is redirected without a pause.
        if (!Wanted.Forward)
        {
            var nextTarget = _targets.Choose(RetryPolicy.Next(Wanted), hint: default, RetryPolicy.Attempts);
            if (nextTarget.Location == Location.Elsewhere)
            {
                _target = nextTarget;
            }
        }

        return WaitOrRedirect(now);
    }

    /// <summary>Returns the step that sends the attempt to the target, unless a prerequisite such as a session is missing.</summary>
    private protected virtual Step Send(Instant now) => Step.Send;

    /// <summary>
    /// The first hook after an attempt: returns the next step if the outcome decides it, or null to go on with the usual retry.
    /// </summary>
    private protected abstract Step? Judge(in Outcome outcome, Instant now);

    /// <summary>The second hook, after the retry policy has recorded the attempt: returns a final outcome, or null to retry.</summary>
    private protected virtual Outcome? OutcomeInsteadOfRetry(in Outcome outcome) => null;

    /// <summary>The outcome that the client gets when the call stops retrying.</summary>
    private protected virtual Outcome GivenUp(in Outcome refusal) => refusal;

    /// <summary>Sends the current form of the request to the target that is already chosen.</summary>
    private protected Step Retry()
    {
        _attempt = _retryPolicy?.Next(Wanted) ?? Wanted;
        return Step.Send;
    }

    /// <summary>Records that a <see cref="CallBatch"/> has already made the first attempt of this call.</summary>
    private protected void NoteAttempt(in Target target)
    {
        _target = target;
        _attempt = Wanted;
    }

    /// <summary>Finishes the call with an outcome.</summary>
    private protected virtual Step End(in Outcome outcome, Instant now)
    {
        _outcome = outcome;
        return Step.Done;
    }

    /// <summary>
    /// Handles a call that cannot be sent now. If another node would have to serve it but the client has disabled forwarding, the call ends
    /// with a redirect or a refusal. Otherwise it waits for newer routing information.
    /// </summary>
    private protected virtual Step WaitOrRedirect(Instant now)
    {
        if (_target.Location == Location.Elsewhere)
        {
            var refusal = _target.Leader.IsNone
                ? RetryPolicy.Leaderless(_target.Route!)
                : Calls.Outcome.Of(ResultCode.NotLeader, _target.Why, _target.Leader);
            return End(GivenUp(refusal), now);
        }

        if (_target.Location == Location.Nowhere)
        {
            RetryPolicy.NoteNowhere(in _target);
        }

        return Pause(now);
    }

    /// <summary>Waits as long as the retry policy says, or finishes the call if its deadline has passed.</summary>
    private protected Step Pause(Instant now)
    {
        if (now >= Deadline)
        {
            return End(GivenUp(RetryPolicy.OutOfTime()), now);
        }

        WaitMs = Math.Min(RetryPolicy.NextPause(), Deadline.MsSince(now));
        News = RetryPolicy.News;
        WaitsForSession = false;
        return WaitMs > 0 ? Step.Wait : Next(now);
    }
}
