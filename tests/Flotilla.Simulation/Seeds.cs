namespace Flotilla.Simulation;

/// <summary>Runs many seeds, as many at a time as there are cores. Each run uses one thread.</summary>
public static class Seeds
{
    /// <summary>A seed and the seed that is so much higher have the same kind of run, but different random numbers.</summary>
    public const ulong PerRound = 100_000_000;

    /// <summary>Real time. A run takes seconds.</summary>
    private static readonly TimeSpan HangLimit = TimeSpan.FromMinutes(10);

    /// <summary>Runs a range, including both ends, and returns the results in the order of the seeds.</summary>
    public static IEnumerable<SimulationResult> Run(ulong first, ulong last)
    {
        var threads = new ConcurrentExclusiveSchedulerPair(TaskScheduler.Default, Environment.ProcessorCount).ConcurrentScheduler;
        var runs = new Queue<Task<SimulationResult>>();
        for (var next = first; next <= last || runs.Count > 0;)
        {
            // Enough runs wait so that a long one leaves no core idle.
            while (next <= last && runs.Count < 8 * Environment.ProcessorCount)
            {
                var seed = next++;
                runs.Enqueue(Task.Factory.StartNew(() => Simulation.Run(seed), default, TaskCreationOptions.HideScheduler, threads));
            }

            var (awaited, run) = (next - (ulong)runs.Count, runs.Dequeue());
            yield return run.Wait(HangLimit)
                ? run.Result
                : throw new TimeoutException($"Seed {awaited} does not end: some code loops without letting virtual time pass.");
        }
    }
}
