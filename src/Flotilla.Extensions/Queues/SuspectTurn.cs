namespace Flotilla.Extensions.Queues;

/// <summary>
/// Lets a process run only one <em>suspect</em> at a time. A suspect is a job whose lease has expired, and which has had several attempts,
/// so it may be what crashes its workers. Thread-safe.
/// </summary>
/// <remarks>
/// A crash ends all jobs of the process, and their leases expire together. If they all ran together again, the job that causes the crash
/// would use up the attempts of the others too.
/// </remarks>
internal sealed class SuspectTurn
{
    private int _isTaken;

    /// <summary>Raised when the next suspect may run.</summary>
    public event EventHandler? Freed;

    /// <summary>Takes the turn, unless another suspect is running.</summary>
    public bool TryTake() => Interlocked.Exchange(ref _isTaken, 1) == 0;

    /// <summary>Ends the turn.</summary>
    public void Free()
    {
        Volatile.Write(ref _isTaken, 0);
        Freed?.Invoke(this, EventArgs.Empty);
    }
}
