namespace Flotilla.Contracts;

/// <summary>Cancelled when some time has passed on a given clock, or when another token is cancelled.</summary>
internal sealed class TimeLimit : CancellationTokenSource
{
    private readonly CancellationTokenRegistration _link;

    /// <summary>Starts the timer.</summary>
    public TimeLimit(TimeSpan limit, TimeProvider time, CancellationToken cancel)
        : base(limit, time) => _link = cancel.UnsafeRegister(static source => ((TimeLimit)source!).Cancel(), this);

    /// <summary>Restarts the timer from now. Does nothing if the token is already cancelled.</summary>
    public void Restart(TimeSpan limit) => CancelAfter(limit);

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        _link.Dispose();
        base.Dispose(disposing);
    }
}
