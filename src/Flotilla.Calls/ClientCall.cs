using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls;

/// <summary>What is to be done for a call now.</summary>
public enum Step : byte
{
    /// <summary>
    /// Ask <see cref="ClientCall.Target"/> for <see cref="ClientCall.Attempt"/>, then tell <see cref="ClientCall.Answered"/> how that
    /// ended.
    /// </summary>
    Send,

    /// <summary>
    /// Wait for <see cref="ClientCall.News"/>, for <see cref="ClientCall.WaitMs"/> at most, then go on with <see cref="ClientCall.Next"/>.
    /// </summary>
    Wait,

    /// <summary>It has ended: <see cref="ClientCall.Outcome"/> is the client's.</summary>
    Done,
}

/// <summary>
/// One client's call on its way to an answer, as a deterministic state machine: it is told what happened, and says what to do next. Whoever
/// steps it has the threads, the clock and the network. It tries again until there is an answer or time is up
/// (docs/internals/write-deduplication.md).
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

    /// <summary>Whom to ask.</summary>
    public ref readonly Target Target => ref _target;

    /// <summary>For what.</summary>
    public ref readonly ReplicaRequest Attempt => ref _attempt;

    /// <summary>How it ended.</summary>
    public ref readonly Outcome Outcome => ref _outcome;

    /// <summary>How long to wait, in milliseconds; may be endless.</summary>
    public double WaitMs { get; private protected set; }

    /// <summary>What ends the wait sooner, as <see cref="ITargets"/> gave it; null for nothing.</summary>
    public object? News { get; private protected set; }

    /// <summary>The end of any call of <see cref="Sessions.SessionBook.TakeDue"/> ends the wait, too.</summary>
    public bool WaitsForSession { get; private protected set; }

    /// <summary>When the answer is due.</summary>
    public Instant Deadline => Wanted.Deadline;

    /// <summary>What is wanted, as it is asked for now.</summary>
    private protected ReplicaRequest Wanted { get; set; }

    /// <summary>What earlier attempts have taught.</summary>
    private protected RetryPolicy RetryPolicy => _retryPolicy ??= new RetryPolicy();

    /// <summary>Begins, or goes on after a wait. A time after the deadline ends it as soon as nothing is under way.</summary>
    public Step Next(Instant now)
    {
        _attempt = _retryPolicy?.Next(Wanted) ?? Wanted;
        _target = _targets.Choose(in _attempt, _retryPolicy?.Hint ?? default, _retryPolicy?.Attempts ?? 0);
        return _target.IsReachable ? Send(now) : Rest(now);
    }

    /// <summary>The attempt has ended so; unclear if nobody will ever say how.</summary>
    public Step Answered(in Outcome outcome, Instant now)
    {
        if (Judge(in outcome, now) is { } decided)
        {
            return decided;
        }

        RetryPolicy.Note(in _target, in outcome);
        if (Ends(in outcome) is { } end)
        {
            return End(in end, now);
        }

        if (!Wanted.Forward
            && _targets.Choose(RetryPolicy.Next(Wanted), default, RetryPolicy.Attempts) is { Location: Location.Elsewhere } elsewhere)
        {
            _target = elsewhere;
        }

        return Rest(now);
    }

    /// <summary>Asks the target, unless something is missing for that.</summary>
    private protected virtual Step Send(Instant now) => Step.Send;

    /// <summary>Decides by an answer; null to try again after a pause.</summary>
    private protected abstract Step? Judge(in Outcome outcome, Instant now);

    /// <summary>The end, if all attempts together make one; null to go on.</summary>
    private protected virtual Outcome? Ends(in Outcome outcome) => null;

    /// <summary>What the client is told when no more is tried.</summary>
    private protected virtual Outcome GivenUp(in Outcome refusal) => refusal;

    /// <summary>Asks for what is wanted now, at the same place as before.</summary>
    private protected Step Retry()
    {
        _attempt = _retryPolicy?.Next(Wanted) ?? Wanted;
        return Step.Send;
    }

    /// <summary>Takes note that a <see cref="CallBatch"/> has made the first attempt at what is wanted.</summary>
    private protected void NoteAttempt(in Target target)
    {
        _target = target;
        _attempt = Wanted;
    }

    /// <summary>Ends with this.</summary>
    private protected virtual Step End(in Outcome outcome, Instant now)
    {
        _outcome = outcome;
        return Step.Done;
    }

    /// <summary>Waits for something newer than the last attempt knew, or ends.</summary>
    private protected virtual Step Rest(Instant now)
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

    /// <summary>Waits as the course has it, or ends.</summary>
    private protected Step Pause(Instant now)
    {
        if (now >= Deadline)
        {
            return End(GivenUp(RetryPolicy.OutOfTime()), now);
        }

        WaitMs = Math.Min(RetryPolicy.NextPause(), Deadline.MsSince(now));
        (News, WaitsForSession) = (RetryPolicy.News, false);
        return WaitMs > 0 ? Step.Wait : Next(now);
    }
}
