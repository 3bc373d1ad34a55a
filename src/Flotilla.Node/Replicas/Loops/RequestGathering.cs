namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Decides whether a loop polls its sockets again before it steps its replicas. Under load, more requests arrive while the loop reads the
/// first ones. If they all go into one step, they share a log entry, and so a frame and a sync at every replica. The loop never sleeps for
/// this, and a single request is never put off. Only the loop's thread uses it.
/// </summary>
internal sealed class RequestGathering
{
    /// <summary>So many requests already share the fixed costs of a step well enough.</summary>
    public const int EnoughRequests = 64;

    /// <summary>The step follows once its passes have taken this long, because acknowledgements and votes wait for it too.</summary>
    private const double MaxGatheringMs = 3;

    // The requests and the time of the passes whose step was put off.
    private int _gatheredRequests;
    private double _gatheringMs;

    /// <summary>Whether to leave the step to the next pass. Call it once in each pass that has a reason to step.</summary>
    /// <param name="requests">The requests that wait for the step.</param>
    /// <param name="passMs">How long this pass has taken so far.</param>
    /// <param name="isTimerDue">Whether a replica has work that is due.</param>
    public bool PutsOffStep(int requests, double passMs, bool isTimerDue)
    {
        var keepArriving = requests > Math.Max(1, _gatheredRequests);
        var gatheringMs = _gatheringMs + passMs;
        var putsOff = keepArriving && requests < EnoughRequests && gatheringMs < MaxGatheringMs && !isTimerDue;
        _gatheredRequests = putsOff ? requests : 0;
        _gatheringMs = putsOff ? gatheringMs : 0;
        return putsOff;
    }
}
