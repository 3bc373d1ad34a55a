namespace Flotilla.Client;

/// <summary>Cancelled when all callers of an automatic batch have given up, so that a slow node does not get that batch.</summary>
internal sealed class AbandonedBatch : CancellationTokenSource
{
    private readonly CancellationTokenRegistration[] _registrations;
    private int _waitingCallers;

    private AbandonedBatch(WaitingCall[] calls)
    {
        _waitingCallers = calls.Length;
        Action<object?> onCancelled = OnCallerCancelled;
        _registrations = Array.ConvertAll(calls, call => call.Caller.UnsafeRegister(onCancelled, call));
    }

    /// <summary>Starts to monitor the callers' tokens. Returns null if one of the tokens cannot be cancelled.</summary>
    public static AbandonedBatch? Watch(WaitingCall[] calls) =>
        Array.TrueForAll(calls, static call => call.Caller.CanBeCanceled) ? new AbandonedBatch(calls) : null;

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        Array.ForEach(_registrations, static registration => registration.Dispose());
        base.Dispose(disposing);
    }

    private void OnCallerCancelled(object? call)
    {
        // Interrupt the call before the batch is cancelled, so that the caller sees its own token as the cause, and not the batch's.
        ((WaitingCall)call!).Interrupt();
        if (Interlocked.Decrement(ref _waitingCallers) == 0)
        {
            Cancel();
        }
    }
}
