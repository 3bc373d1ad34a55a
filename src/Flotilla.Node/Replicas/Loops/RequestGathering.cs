namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Decides whether a loop polls its sockets again before it steps its replicas. Under load, more requests arrive while the loop reads the
/// first ones. If they all go into one step, they share a log entry, and so a frame and a sync at every replica. The loop never sleeps for
/// this, and a single request is never put off. Only the loop's thread uses it.
/// </summary>
internal sealed class RequestGathering
{
    private const int MaxExtraPasses = 3;

    /// <summary>So many requests already share the fixed costs of a step well enough.</summary>
    private const int EnoughRequests = 64;

    /// <summary>A step follows each pass that took this long, because acknowledgements and votes wait for the step too.</summary>
    private const double LongPassMs = 1;

    private int _extraPasses;
    private int _requestsBefore;

    /// <summary>Whether to leave the step to the next pass. Call it once in each pass that has a reason to step.</summary>
    /// <param name="requests">The requests that wait for the step.</param>
    /// <param name="passMs">How long this pass has taken so far.</param>
    /// <param name="isTimerDue">Whether a replica has work that is due.</param>
    public bool PutsOffStep(int requests, double passMs, bool isTimerDue)
    {
        var keepArriving = requests - _requestsBefore > 1;
        var putsOff = keepArriving && requests < EnoughRequests && _extraPasses < MaxExtraPasses && passMs < LongPassMs && !isTimerDue;
        _extraPasses = putsOff ? _extraPasses + 1 : 0;
        _requestsBefore = putsOff ? requests : 0;
        return putsOff;
    }
}
