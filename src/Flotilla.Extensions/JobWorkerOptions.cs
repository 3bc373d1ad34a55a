using Flotilla.Contracts.Queues;

namespace Flotilla.Extensions;

/// <summary>Options for the worker of one job queue.</summary>
public sealed record JobWorkerOptions
{
    internal const int DefaultConcurrency = 8;

    private const int MaxConcurrency = 10_000;
    private static readonly TimeSpan Day = TimeSpan.FromDays(1);
    private static readonly TimeSpan EndOfDoubling = TimeSpan.FromHours(1);

    /// <summary>Gets the maximum number of the queue's jobs that this process runs at the same time. The default is 8.</summary>
    public int Concurrency { get; init; } = DefaultConcurrency;

    /// <summary>
    /// Gets how often a job is attempted before it becomes a dead letter, from 1 to 999. An attempt also counts if its process crashes.
    /// The default is 10.
    /// </summary>
    public int MaxAttempts { get; init; } = 10;

    /// <summary>
    /// Gets the delay after the first failed attempt. It doubles after each further failure, up to one hour, and a random amount of up to
    /// 25% is added. The default is 5 seconds.
    /// </summary>
    public TimeSpan RetryDelay { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Gets how long a job stays reserved for a worker that has crashed or lost its connection, from 1 second to 1 day. A worker renews
    /// the lease while the handler runs, so a job may run for longer than this. The default is 30 seconds.
    /// </summary>
    public TimeSpan Lease { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>
    /// Gets how long a graceful shutdown waits for running jobs. Jobs that are still running then are cancelled and returned to the queue,
    /// and their attempt does not count. The default is 20 seconds. The host's own shutdown timeout also ends the wait.
    /// </summary>
    public TimeSpan ShutdownTimeout { get; init; } = TimeSpan.FromSeconds(20);

    /// <summary>The delay after a failed attempt, given a jitter from 0 to 1.</summary>
    internal TimeSpan DelayAfter(int attempt, double jitter)
    {
        var longestMs = Math.Max(RetryDelay.TotalMilliseconds, EndOfDoubling.TotalMilliseconds);
        var doubledMs = Math.Min(Math.ScaleB(RetryDelay.TotalMilliseconds, attempt - 1), longestMs);
        return TimeSpan.FromMilliseconds(doubledMs * (1 + (jitter / 4)));
    }

    /// <summary>Why these options cannot be used; null if they can.</summary>
    internal string? Refusal() =>
        Outside(nameof(Concurrency), Concurrency, 1, MaxConcurrency)
        ?? Outside(nameof(MaxAttempts), MaxAttempts, 1, JobKey.MaxAttempts)
        ?? Outside(nameof(RetryDelay), RetryDelay, TimeSpan.Zero, Day)
        ?? Outside(nameof(Lease), Lease, TimeSpan.FromSeconds(1), Day)
        ?? Outside(nameof(ShutdownTimeout), ShutdownTimeout, TimeSpan.Zero, Day);

    private static string? Outside<T>(string name, T value, T least, T most)
        where T : IComparable<T> =>
        value.CompareTo(least) < 0 || value.CompareTo(most) > 0 ? $"{name} must be from {least} to {most}, but is {value}." : null;
}
