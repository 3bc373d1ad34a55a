using System.IO.Pipelines;
using System.Runtime.CompilerServices;

namespace Flotilla.Machines;

/// <summary>
/// A place to run work asynchronously: the thread pool, or a dedicated thread. The simulator substitutes its own. An executor is also
/// an awaitable: after <c>await executor</c>, the method continues on that executor. Thread-safe.
/// </summary>
public abstract class Executor : PipeScheduler, INotifyCompletion, IDisposable
{
    /// <summary>Part of the awaiter pattern. Always false, so that <c>await</c> always switches to the executor.</summary>
    public bool IsCompleted => false;

    /// <summary>Runs an action that must not throw.</summary>
    public void Post(Action action) => Schedule(static action => ((Action)action!)(), action);

    /// <summary>Runs an action on this executor. The returned task completes when the action has run.</summary>
    public async Task Run(Action work)
    {
        await this;
        work();
    }

    /// <summary>Starts an asynchronous function on this executor, and waits for it.</summary>
    public async Task Run(Func<Task> work)
    {
        await this;
        await work();
    }

    /// <summary>Starts an asynchronous function on this executor, and returns its result.</summary>
    public async Task<T> Run<T>(Func<Task<T>> work)
    {
        await this;
        return await work();
    }

    /// <summary>For <c>await</c>.</summary>
    public Executor GetAwaiter() => this;

    /// <summary>For <c>await</c>.</summary>
    public void GetResult()
    {
    }

    /// <inheritdoc/>
    public void OnCompleted(Action continuation) => Post(continuation);

    /// <summary>Stops the executor's thread after the queued work. Work that is scheduled later runs on the thread pool.</summary>
    public void Dispose()
    {
        End();
        GC.SuppressFinalize(this);
    }

    /// <summary>Called by <see cref="Dispose"/>. An executor that has its own thread stops that thread here.</summary>
    protected virtual void End()
    {
    }
}
