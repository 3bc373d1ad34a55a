namespace Flotilla.Client;

/// <summary>A call that waits to be sent in a batch, and then for its result.</summary>
internal sealed class WaitingCall(BatchCommand command, long started, CancellationToken caller)
{
    private readonly TaskCompletionSource<BatchResult> _end = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private bool _isTaken;
    private bool _isInterrupted;

    public BatchCommand Command { get; } = command;

    /// <summary>When the call began, as a timestamp of the client's clock.</summary>
    public long Started { get; } = started;

    /// <summary>The caller's token.</summary>
    public CancellationToken Caller => caller;

    public Task<BatchResult> Task => _end.Task;

    /// <summary>Marks the call as sent. Returns false if it was cancelled before.</summary>
    public bool TryTake()
    {
        lock (_end)
        {
            _isTaken = true;
            return !_isInterrupted;
        }
    }

    public void End(in BatchResult result) => _end.TrySetResult(result);

    public void Fail(Exception failure) => _end.TrySetException(failure);

    /// <summary>Cancels the call. A write that is in a batch may continue with it, so its outcome is unknown.</summary>
    public void Interrupt()
    {
        lock (_end)
        {
            _isInterrupted = true;
            if (_isTaken && Command.Op != BatchOp.Get)
            {
                var error = new CallError("interrupted", "interrupted while waiting for the response", 0);
                _ = _end.TrySetResult(new BatchResult(CallOutcome.Unknown, default, null, error));
            }
            else
            {
                _ = _end.TrySetCanceled(caller);
            }
        }
    }
}
