using System.Threading.Tasks.Sources;

namespace Flotilla.Machines.Sockets;

/// <summary>
/// A result that any thread sets once, and one task awaits. The task continues on the <see cref="EventLoop"/> where it began to wait, or
/// else on the thread pool; never in the call that sets the result.
/// </summary>
public class Completion<T> : IValueTaskSource<T>
{
    private static readonly Action<object?> ResultMarker = static _ => { };

    // Null at first. Then the continuation of the waiting task, or ResultMarker once there is a result.
    private Action<object?>? _waiter;
    private object? _state;
    private EventLoop? _loop;
    private T _result = default!;

    /// <summary>The result; await it once.</summary>
    public ValueTask<T> Result => new(this, 0);

    /// <summary>Resets the completion for reuse, after its result was awaited.</summary>
    public void Reset()
    {
        _waiter = null;
        _state = null;
        _result = default!;
    }

    /// <summary>Sets the result.</summary>
    public void Set(in T result)
    {
        _result = result;
        var waiter = Interlocked.Exchange(ref _waiter, ResultMarker);
        if (waiter is not null)
        {
            EventLoop.Continue(_loop, new(waiter, _state));
        }
    }

    /// <inheritdoc/>
    public T GetResult(short token) => _result;

    /// <inheritdoc/>
    public ValueTaskSourceStatus GetStatus(short token) =>
        ReferenceEquals(Volatile.Read(ref _waiter), ResultMarker) ? ValueTaskSourceStatus.Succeeded : ValueTaskSourceStatus.Pending;

    /// <inheritdoc/>
    public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags)
    {
        _state = state;
        _loop = EventLoop.Current;
        if (Interlocked.CompareExchange(ref _waiter, continuation, null) is not null)
        {
            // The result was set before the task could register, so Set has not resumed it.
            EventLoop.Continue(_loop, new(continuation, state));
        }
    }
}
