using System.Threading.Tasks.Sources;

namespace Flotilla.Node;

/// <summary>
/// Wakes one waiting task. Any thread may call <see cref="Set"/>, and one task awaits <see cref="WaitAsync"/>. A set without a
/// waiter is kept for the next wait; several count as one. Allocates no memory.
/// </summary>
internal sealed class AsyncSignal : IValueTaskSource
{
    private const int Idle = 0;
    private const int IsSet = 1;
    private const int Waiting = 2;

    private ManualResetValueTaskSourceCore<bool> _core = new() { RunContinuationsAsynchronously = true };
    private int _state;

    /// <summary>Completes at the next set, or at once if a set is kept.</summary>
    public ValueTask WaitAsync()
    {
        if (Interlocked.CompareExchange(ref _state, Idle, IsSet) == IsSet)
        {
            return default;
        }

        // No thread completes _core before the state is Waiting.
        _core.Reset();
        var task = new ValueTask(this, _core.Version);
        if (Interlocked.CompareExchange(ref _state, Waiting, Idle) == Idle)
        {
            return task;
        }

        // A Set came between the two exchanges, so consume it.
        Volatile.Write(ref _state, Idle);
        return default;
    }

    /// <summary>Wakes the waiting task.</summary>
    /// <param name="here">Run it on this thread instead of the thread pool, which saves waking another thread.</param>
    public void Set(bool here = false)
    {
        while (true)
        {
            switch (Volatile.Read(ref _state))
            {
                case IsSet:
                    return;
                case Waiting:
                    if (Interlocked.CompareExchange(ref _state, Idle, Waiting) == Waiting)
                    {
                        _core.RunContinuationsAsynchronously = !here;
                        _core.SetResult(true);
                        return;
                    }

                    break;
                default:
                    if (Interlocked.CompareExchange(ref _state, IsSet, Idle) == Idle)
                    {
                        return;
                    }

                    break;
            }
        }
    }

    void IValueTaskSource.GetResult(short token) => _core.GetResult(token);

    ValueTaskSourceStatus IValueTaskSource.GetStatus(short token) => _core.GetStatus(token);

    void IValueTaskSource.OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
        _core.OnCompleted(continuation, state, token, flags);
}
