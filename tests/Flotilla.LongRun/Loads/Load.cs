using System.Diagnostics;
using Flotilla.LongRun.Report;

namespace Flotilla.LongRun.Loads;

/// <summary>What one of a load's clients does again and again.</summary>
/// <param name="Clients">How many clients do it.</param>
/// <param name="PerSecond">How often, all of them together.</param>
/// <param name="RunAsync">Gets the number of the client, and its random numbers.</param>
internal sealed record Step(int Clients, double PerSecond, Func<int, Random, Task> RunAsync)
{
    /// <summary>Whether it is a single write, whose latency goes into the picture.</summary>
    public bool IsMeasured { get; init; }
}

/// <summary>An application that uses the cluster at a steady rate, and knows what the cluster must hold afterwards.</summary>
internal abstract class Load
{
    private long _steps;

    public string Name => GetType().Name;

    protected abstract Step[] Steps { get; }

    public virtual Task PrepareAsync() => Task.CompletedTask;

    /// <summary>Ends when the last step has ended. No step is cancelled, since its outcome would be unknown.</summary>
    public virtual Task RunAsync(int seed, Journal journal, CancellationToken end)
    {
        var seeds = new Random(seed);
        return Task.WhenAll(
            from step in Steps
            from client in Enumerable.Range(0, step.Clients)
            select journal.WatchAsync(RepeatAsync(step, client, new Random(seeds.Next()), journal, end)));
    }

    /// <summary>Compares the cluster with what it has acknowledged, and says how much that was.</summary>
    public abstract Task<string> CheckAsync();

    /// <summary>A slow cluster holds its clients up, so that they would prove little.</summary>
    public string CheckRate(TimeSpan duration)
    {
        var percent = 100 * _steps / (Steps.Sum(static step => step.PerSecond) * duration.TotalSeconds);
        Claim.That(percent >= 50, $"{Name} has reached only {percent:0} % of its rate");
        return $"{percent:0} % of the planned rate";
    }

    private async Task RepeatAsync(Step step, int client, Random random, Journal journal, CancellationToken end)
    {
        var period = TimeSpan.FromSeconds(step.Clients / step.PerSecond);
        await Task.Delay(period * client / step.Clients, CancellationToken.None);
        using var ticks = new PeriodicTimer(period);
        while (!end.IsCancellationRequested)
        {
            var began = Stopwatch.GetTimestamp();
            await step.RunAsync(client, random);
            Interlocked.Increment(ref _steps);
            if (step.IsMeasured)
            {
                journal.NoteWrite(Stopwatch.GetElapsedTime(began));
            }

            await ticks.WaitForNextTickAsync(CancellationToken.None);
        }
    }
}
