using Flotilla.Contracts;
using Flotilla.Contracts.Queues;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Queues;

/// <summary>The log events of a queue's worker. Those that an outage would repeat are limited to one a minute. Thread-safe.</summary>
internal sealed partial class WorkerLog(ILogger logger, QueueKeys queue, TimeProvider time)
{
    private readonly LogThrottle _claims = new(time);
    private readonly LogThrottle _writes = new(time);

    public void HasFailed(StoredJob job, TimeSpan delay, Exception failure) =>
        LogFailed(logger, failure, job.Key.Attempts, job.Id, queue.Name, Math.Round(delay.TotalSeconds, 1));

    public void IsDead(StoredJob job, string reason, Exception? failure)
    {
        var prefix = queue.Prefix is "" ? "" : $" --prefix {ShellLine.Word(queue.Prefix)}";
        var command = $"flotilla queue retry {queue.Name}{prefix} --id {ShellLine.Word(job.Id)}";
        LogDead(logger, failure, job.Id, queue.Name, job.Key.Attempts, reason, command);
    }

    public void WasRecovered(StoredJob job) => LogRecovered(logger, job.Key.Attempts, job.Id, queue.Name);

    public void WasReleased(StoredJob job) => LogReleased(logger, job.Id, queue.Name);

    public void IsLost(StoredJob job, bool isInDoubt, Exception? failure)
    {
        if (isInDoubt)
        {
            LogUnconfirmed(logger, failure, job.Id, queue.Name);
        }
        else
        {
            LogLost(logger, failure, job.Id, queue.Name);
        }
    }

    public void CannotEnd(StoredJob job, Exception failure) => LogNotEnded(logger, job.Id, queue.Name, failure.Reason());

    public void CannotClaim(Exception failure)
    {
        if (_claims.Admits(failure))
        {
            LogCannotClaim(logger, queue.Name, failure.Reason());
        }
    }

    public void WriteIsDelayed(Exception failure)
    {
        if (_writes.Admits(failure))
        {
            LogDelayed(logger, queue.Name, failure.Reason());
        }
    }

    public void CannotRenew(Exception failure)
    {
        if (_writes.Admits(failure))
        {
            LogNotRenewed(logger, queue.Name, failure.Reason());
        }
    }

    [LoggerMessage(50, LogLevel.Information, "The worker of the queue {Queue} runs up to {Concurrency} jobs at once, from {Folder}")]
    public static partial void LogStarted(ILogger logger, string queue, string folder, int concurrency);

    [LoggerMessage(51, LogLevel.Warning, "The workers wait with their start: {Reason}")]
    public static partial void LogNotStarted(ILogger logger, string reason);

    [LoggerMessage(62, LogLevel.Error, "Jobs can be lost, and this application would refuse to start again: {Reason}")]
    public static partial void LogEvictable(ILogger logger, string reason);

    [LoggerMessage(52, LogLevel.Warning, "Attempt {Attempt} of the job {Job} in the queue {Queue} failed. It is retried in {Seconds} s.")]
    private static partial void LogFailed(ILogger logger, Exception failure, int attempt, string job, string queue, double seconds);

    [LoggerMessage(53, LogLevel.Error,
        "The job {Job} in the queue {Queue} is dead after attempt {Attempt} ({Reason}). To run it again: {Command}")]
    private static partial void LogDead(
        ILogger logger, Exception? failure, string job, string queue, int attempt, string reason, string command);

    [LoggerMessage(54, LogLevel.Warning,
        "The lease of attempt {Attempt} of the job {Job} in the queue {Queue} has expired, so the job runs again. "
        + "Its previous worker has probably crashed, was paused, or could not reach the cluster.")]
    private static partial void LogRecovered(ILogger logger, int attempt, string job, string queue);

    [LoggerMessage(55, LogLevel.Warning,
        "The job {Job} in the queue {Queue} did not finish before the shutdown, and was returned to the queue. "
        + "To give jobs more time, raise ShutdownTimeout.")]
    private static partial void LogReleased(ILogger logger, string job, string queue);

    [LoggerMessage(56, LogLevel.Warning,
        "The job {Job} in the queue {Queue} was taken over by another worker, so this attempt's writes were discarded. "
        + "If this repeats, choose a longer lease.")]
    private static partial void LogLost(ILogger logger, Exception? failure, string job, string queue);

    [LoggerMessage(57, LogLevel.Warning,
        "The cluster did not confirm the end of the job {Job} in the queue {Queue}. "
        + "Either this attempt was stored, or another worker has taken over the job. No action is needed.")]
    private static partial void LogUnconfirmed(ILogger logger, Exception? failure, string job, string queue);

    [LoggerMessage(58, LogLevel.Warning,
        "The end of the job {Job} in the queue {Queue} was not stored. The job runs again when its lease expires: {Reason}")]
    private static partial void LogNotEnded(ILogger logger, string job, string queue, string reason);

    [LoggerMessage(59, LogLevel.Warning, "The worker of the queue {Queue} cannot claim jobs, and keeps trying: {Reason}")]
    private static partial void LogCannotClaim(ILogger logger, string queue, string reason);

    [LoggerMessage(60, LogLevel.Warning, "A job in the queue {Queue} cannot be renewed or finished yet. Its worker keeps trying: {Reason}")]
    private static partial void LogDelayed(ILogger logger, string queue, string reason);

    [LoggerMessage(61, LogLevel.Warning, "The lease of a job in the queue {Queue} cannot be renewed, and will expire: {Reason}")]
    private static partial void LogNotRenewed(ILogger logger, string queue, string reason);
}
