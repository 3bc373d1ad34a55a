using System.Threading.Tasks.Sources;

namespace Flotilla.Node;

/// <summary>
/// Wakes one waiting task. Any thread may call <see cref="Set"/>, and one task awaits <see cref="WaitAsync"/>. If no task
/// waits, the signal stays set until the next wait, and further calls of Set change nothing. Allocates no memory.
/// </summary>
internal sealed class AsyncSignal : IValueTaskSource
{
    private const int Idle = 0;
    private const int IsSet = 1;
    private const int Waiting = 2;

    private ManualResetValueTaskSourceCore<bool> _core = new() { RunContinuationsAsynchronously = true };
    private int _state;

    /// <summary>Completes at the next <see cref="Set"/>, or at once if the signal is already set.</summary>
    public ValueTask WaitAsync()
    {
        if (TryChangeState(from: IsSet, to: Idle))
        {
            return default;
        }

        // Resetting is safe here, because Set touches _core only while the state is Waiting.
        _core.Reset();
        var task = new ValueTask(this, _core.Version);
        if (TryChangeState(from: Idle, to: Waiting))
        {
            return task;
        }

        // A Set came between the two attempts above, so consume it.
        Volatile.Write(ref _state, Idle);
        return default;
    }

    /// <summary>Wakes the waiting task.</summary>
    /// <param name="here">Run it on this thread instead of the thread pool, which saves waking another thread.</param>
    public void Set(bool here = false)
    {
        // Repeat if another thread changes the state in between.
        while (true)
        {
            switch (Volatile.Read(ref _state))
            {
                case IsSet:
                    return;
                case Waiting:
                    if (TryChangeState(from: Waiting, to: Idle))
                    {
                        _core.RunContinuationsAsynchronously = !here;
                        _core.SetResult(true);
                        return;
                    }

                    break;
                default:
                    if (TryChangeState(from: Idle, to: IsSet))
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

    private bool TryChangeState(int from, int to) => Interlocked.CompareExchange(ref _state, to, from) == from;
}
