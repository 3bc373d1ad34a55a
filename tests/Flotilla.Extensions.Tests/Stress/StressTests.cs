using System.Collections.Concurrent;

namespace Flotilla.Extensions.Tests.Stress;

/// <summary>
/// The client, caches, locks and configuration under network faults, bursts, cancellations and pauses. It runs alone, because it measures
/// the memory of the process. <c>FLOTILLA_SEEDS=1..200</c> chooses the seeds.
/// </summary>
[CollectionDefinition(nameof(StressTests), DisableParallelization = true)]
[Collection(nameof(StressTests))]
[Slow, Trait("Hazard", "108"), Trait("Hazard", "109"), Trait("Hazard", "110")]
public sealed class StressTests(SharedCluster shared)
{
    private const long MostBytesInUse = 48 << 20;

    public static TheoryData<int> Seeds()
    {
        if (Environment.GetEnvironmentVariable("FLOTILLA_SEEDS")?.Split("..") is { } range)
        {
            return [.. Enumerable.Range(int.Parse(range[0]), int.Parse(range[^1]) - int.Parse(range[0]) + 1)];
        }

        var (round, count) = (int.Parse(Environment.GetEnvironmentVariable("FLOTILLA_ROUND") ?? "0"), Soak.IsOn ? 200 : 2);
        return [.. Enumerable.Range((round % 1_000_000 * count) + 1, count)];
    }

    [Theory, MemberData(nameof(Seeds))]
    public async Task Results_exceptions_connections_memory_and_log_stay_as_documented(int seed)
    {
        var before = GC.GetTotalMemory(forceFullCollection: true);
        var unobserved = new ConcurrentQueue<Exception>();
        TaskScheduler.UnobservedTaskException += Note;
        try
        {
            using var run = new StressRun(shared, seed);
            await Task.WhenAny(Task.Run(run.RunAsync), run.Ticking).Unwrap().WaitAsync(TimeSpan.FromMinutes(10));
            Assert.InRange(run.PeakBytes - before, long.MinValue, MostBytesInUse);

            // FusionCache drops a task of its own when a cancellation coincides with a failure.
            Assert.DoesNotContain(unobserved, static failure => !$"{failure}".Contains("at ZiggyCreatures.", StringComparison.Ordinal));
        }
        finally
        {
            TaskScheduler.UnobservedTaskException -= Note;
        }

        void Note(object? sender, UnobservedTaskExceptionEventArgs task) => unobserved.Enqueue(task.Exception);
    }
}
