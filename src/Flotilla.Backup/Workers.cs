using System.Runtime.ExceptionServices;
using Flotilla.Machines;

namespace Flotilla.Backup;

/// <summary>
/// Processes items concurrently on the thread pool of <see cref="Machine.Current"/>. <see cref="Parallel"/> always uses the real thread
/// pool, so the simulator could not run it deterministically.
/// </summary>
internal static class Workers
{
    /// <summary>Processes all items. A failure cancels the other workers, and is thrown when they have all ended.</summary>
    /// <param name="items">The items. They are enumerated lazily, by one worker at a time.</param>
    /// <param name="maxWorkers">The maximum number of items that are processed at the same time.</param>
    /// <param name="process">Processes one item.</param>
    /// <param name="stop">Keeps the workers from beginning more items, and makes this method throw.</param>
    public static async Task ForEachAsync<T>(
        IEnumerable<T> items, int maxWorkers, Func<T, CancellationToken, ValueTask> process, CancellationToken stop)
    {
        using var halt = CancellationTokenSource.CreateLinkedTokenSource(stop);
        using var remaining = items.GetEnumerator();
        var gate = new Lock();
        ExceptionDispatchInfo? failure = null;
        var workerCount = items.TryGetNonEnumeratedCount(out var itemCount) ? Math.Min(itemCount, maxWorkers) : maxWorkers;
        await Waits.All(Enumerable.Range(0, workerCount).Select(_ => Machine.Current.Pool.Run(WorkAsync)));
        failure?.Throw();
        stop.ThrowIfCancellationRequested();

        async Task WorkAsync()
        {
            try
            {
                while (!halt.IsCancellationRequested && TryTake(out var item))
                {
                    await process(item, halt.Token);
                }
            }
            catch (OperationCanceledException) when (halt.IsCancellationRequested)
            {
                // The cause of the cancellation is thrown when all workers have ended.
            }
            catch (Exception problem)
            {
                Interlocked.CompareExchange(ref failure, ExceptionDispatchInfo.Capture(problem), null);
                await Machine.Current.CancelAsync(halt);
            }
        }

        bool TryTake(out T item)
        {
            lock (gate)
            {
                var hasItem = remaining.MoveNext();
                item = hasItem ? remaining.Current : default!;
                return hasItem;
            }
        }
    }
}
