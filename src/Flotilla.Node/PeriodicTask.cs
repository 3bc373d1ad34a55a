using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node;

/// <summary>
/// Repeats a background task on the thread pool, one run at a time, from <see cref="Start"/> until it is disposed of. All periodic work of
/// nodes and routers uses this class. So a transient failure never stops the process or the task: the task notes it as an obstacle and
/// retries (<see cref="Obstacles"/>).
/// </summary>
/// <param name="what">What the task does, to begin a sentence with: "the check of the memory".</param>
internal abstract class PeriodicTask(string what) : IAsyncDisposable
{
    private static readonly TimeSpan PauseAfterFailure = TimeSpan.FromSeconds(1);

    private readonly CancellationTokenSource _stop = new();
    private readonly AsyncSignal _wake = new();
    private Task _ticking = Task.CompletedTask;

    /// <summary>Whether a bug in this task stops the node. If not, the task is retried after a bug, too.</summary>
    protected virtual bool IsVital => true;

    /// <summary>Gets the failures.</summary>
    protected Obstacles Obstacles { get; private set; } = new(NullLogger.Instance);

    /// <summary>Starts the first run at once.</summary>
    /// <param name="obstacles">Gets the failures.</param>
    /// <param name="fatal">Stops the node after a bug; null in a process that always retries.</param>
    /// <param name="here">Makes the first run on this thread, until it first waits.</param>
    public void Start(Obstacles obstacles, Action<Exception>? fatal, bool here = false)
    {
        Obstacles = obstacles;
        _ticking = here ? RunAsync(obstacles, fatal) : Machine.Current.Pool.Run(() => RunAsync(obstacles, fatal));
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        if (!_stop.IsCancellationRequested)
        {
            await Machine.Current.CancelAsync(_stop);
        }

        Wake();
        await _ticking;
        _stop.Dispose();
    }

    /// <summary>One run of the task.</summary>
    /// <param name="stop">Cancelled when the node stops.</param>
    /// <returns>The pause before the next run, which <see cref="Wheel"/> rounds; null if there is nothing left to do.</returns>
    protected abstract ValueTask<TimeSpan?> TickAsync(CancellationToken stop);

    /// <summary>Ends the present pause, or skips the next one. Any thread; never waits.</summary>
    public void Wake() => _wake.Set();

    /// <summary>Wraps a bug in a message for the operator. An exception that already has such a message stays as it is.</summary>
    private Exception AsReasonToStop(Exception e)
    {
        if (e is NodeFailedException or NodeRebuildsException)
        {
            return e;
        }

        return new NodeFailedException(
            $"Internal error in {what} ({e.GetType().Name}: {e.Message}). "
                + "The node stops. Start it again, and report this with the log.",
            e);
    }

    private async Task RunAsync(Obstacles obstacles, Action<Exception>? fatal)
    {
        while (!_stop.IsCancellationRequested)
        {
            TimeSpan? pause;
            try
            {
                pause = await TickAsync(_stop.Token);
                obstacles.End(what);
            }
            catch (Exception) when (_stop.IsCancellationRequested)
            {
                return; // The node is stopping. Unfinished work is continued by another leader, or after the next start.
            }
            catch (Exception e) when (fatal is null || !IsVital || Obstacles.MayPass(e))
            {
                // The failure is transient, or it is a bug that need not stop the process.
                obstacles.Note(what, e);
                pause = PauseAfterFailure;
            }
            catch (Exception e)
            {
                fatal!(AsReasonToStop(e));
                return;
            }

            if (pause is not { } time)
            {
                return;
            }

            if (time > TimeSpan.Zero)
            {
                await Wheel.PauseAsync(time, _wake);
            }
        }
    }
}
