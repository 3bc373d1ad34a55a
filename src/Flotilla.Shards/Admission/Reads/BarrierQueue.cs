namespace Flotilla.Shards.Admission.Reads;

/// <summary>
/// A queue of requests that must not be decided on a stale state. Each waits until the replica has applied a Raft read index that was
/// requested after the request arrived (<see cref="ReadBarrier"/>). One read index is requested at a time, and the requests that arrive
/// meanwhile share the next one.
/// </summary>
internal sealed class BarrierQueue<T>(ReadBarrier barrier)
{
    private readonly ReadBarrier.Ticket _ticket = new();
    private readonly List<T> _requested = [];
    private readonly List<T> _awaitingRequest = [];

    /// <summary>Whether requests have arrived, and no earlier ones still wait, so that <see cref="Request"/> has work.</summary>
    public bool MustRequest => _requested.Count == 0 && _awaitingRequest.Count > 0;

    /// <summary>The read index of the oldest requests is applied, or has failed.</summary>
    public bool HasAnswer => _requested.Count > 0 && (HasFailed || barrier.IsPassed(_ticket));

    /// <inheritdoc cref="ReadBarrier.Ticket.HasFailed"/>
    public bool HasFailed => _ticket.HasFailed;

    public void Add(T request) => _awaitingRequest.Add(request);

    /// <summary>Asks for a read index for the requests that have arrived, once all earlier ones are gone.</summary>
    public void Request()
    {
        if (MustRequest)
        {
            _requested.AddRange(_awaitingRequest);
            _awaitingRequest.Clear();
            barrier.Request(_ticket);
        }
    }

    /// <summary>Removes and returns the matching requests among those for which the present read index was requested.</summary>
    public List<T> Take(Predicate<T> isTaken)
    {
        var taken = _requested.FindAll(isTaken);
        _requested.RemoveAll(isTaken);
        return taken;
    }

    public void Forget(Predicate<T> isGone)
    {
        _requested.RemoveAll(isGone);
        _awaitingRequest.RemoveAll(isGone);
    }
}
