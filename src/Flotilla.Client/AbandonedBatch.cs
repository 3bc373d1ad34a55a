namespace Flotilla.Client;

/// <summary>Cancelled when all callers of an automatic batch have given up, so that a slow node does not get that batch.</summary>
internal sealed class AbandonedBatch : CancellationTokenSource
{
    private readonly CancellationTokenRegistration[] _links;
    private int _callers;

    private AbandonedBatch(WaitingCall[] calls)
    {
        _callers = calls.Length;
        Action<object?> leave = Leave;
        _links = Array.ConvertAll(calls, call => call.Caller.UnsafeRegister(leave, call));
    }

    /// <summary>Starts to monitor the callers' tokens. Returns null if one of the tokens cannot be cancelled.</summary>
    public static AbandonedBatch? Watch(WaitingCall[] calls) =>
        Array.TrueForAll(calls, static call => call.Caller.CanBeCanceled) ? new AbandonedBatch(calls) : null;

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        Array.ForEach(_links, static link => link.Dispose());
        base.Dispose(disposing);
    }

    private void Leave(object? call)
    {
        // The call must end by its own cancellation, and not by that of the batch.
        ((WaitingCall)call!).Interrupt();
        if (Interlocked.Decrement(ref _callers) == 0)
        {
            Cancel();
        }
    }
}
