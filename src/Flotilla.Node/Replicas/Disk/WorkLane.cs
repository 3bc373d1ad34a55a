using Flotilla.Node.Replicas.Progress;
using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Disk;

/// <summary>
/// Executes work items in order on a thread of its own, for work that may block on the disk. Items that still wait when the lane is
/// disposed of are dropped. Thread-safe.
/// </summary>
/// <param name="name">The thread's name.</param>
/// <param name="failed">Called with an exception that a work item did not catch. The lane continues.</param>
internal sealed class WorkLane(string name, Action<Exception> failed) : IAsyncDisposable
{
    /// <summary>The speed of a very slow disk: 4 MiB a second.</summary>
    private const double LeastBytesPerMs = 4 << 10;

    private readonly Lock _gate = new();
    private readonly CancellationTokenSource _stop = new();
    private readonly Executor _thread = Machine.Current.StartThread(name);
    private Task _last = Task.CompletedTask;
    private long _overdueAtUs = Instant.Never.Microseconds;

    /// <summary>Cancelled when the lane should end. Long work items check it.</summary>
    public CancellationToken Stopping => _stop.Token;

    /// <summary>The lane's thread. A work item that awaits this executor continues on that thread.</summary>
    public Executor Thread => _thread;

    /// <summary>A work item runs or waits.</summary>
    public bool IsBusy => !Volatile.Read(ref _last).IsCompleted;

    /// <summary>
    /// Whether the present step of a work item takes much longer than any working disk needs. Work items announce their steps with
    /// <see cref="BeginStep"/>, so that a hanging disk is detected. The time in a wait or a pause does not count.
    /// </summary>
    public bool Hangs => NodeClock.Now.Microseconds > Volatile.Read(ref _overdueAtUs);

    /// <summary>A work item begins a step that reads or writes about so many bytes.</summary>
    public void BeginStep(long bytes = 0)
    {
        var allowedMs = ProgressMonitor.HangsAfterMs + (bytes / LeastBytesPerMs);
        Volatile.Write(ref _overdueAtUs, NodeClock.Now.PlusMs(allowedMs).Microseconds);
    }

    /// <summary>Adds a work item, or drops it if the lane has ended.</summary>
    public void Add(Action work) => Add(() =>
    {
        work();
        return Task.CompletedTask;
    });

    /// <summary>Adds an asynchronous work item, which may wait with <see cref="WaitAsync"/> or <see cref="PauseAsync"/>.</summary>
    public void Add(Func<Task> work)
    {
        lock (_gate)
        {
            _last = RunAsync(_last, work);
        }
    }

    /// <summary>Waits for a task, and continues on the lane's thread.</summary>
    /// <exception cref="OperationCanceledException">The lane should end.</exception>
    public async Task WaitAsync(Task task)
    {
        EndStep();
        await task.Until(Stopping);
        BeginStep();
        await _thread;
        Stopping.ThrowIfCancellationRequested();
    }

    /// <summary>Waits for the given time if it is above zero, and continues on the lane's thread.</summary>
    public Task PauseAsync(TimeSpan time)
    {
        BeginStep();
        return time > TimeSpan.Zero ? WaitAsync(Machine.Current.Delay(time)) : Task.CompletedTask;
    }

    /// <summary>Ends the lane after the present work item.</summary>
    public async ValueTask DisposeAsync()
    {
        await Machine.Current.CancelAsync(_stop);
        await Volatile.Read(ref _last);
        _thread.Dispose();
    }

    private void EndStep() => Volatile.Write(ref _overdueAtUs, Instant.Never.Microseconds);

    private async Task RunAsync(Task previousItem, Func<Task> work)
    {
        try
        {
            await previousItem;
            BeginStep();

            // Switch threads here, and not through WaitAsync. The task of WaitAsync could complete before this method awaits it, and the
            // work would then run on the caller's thread.
            await _thread;
            Stopping.ThrowIfCancellationRequested();
            await work();
        }
        catch (OperationCanceledException) when (_stop.IsCancellationRequested)
        {
            // The node is stopping, so the result is not needed.
        }
        catch (Exception e)
        {
            failed(e);
        }
        finally
        {
            EndStep();
        }
    }
}
