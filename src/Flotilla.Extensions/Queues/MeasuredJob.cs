using System.Diagnostics;
using System.Diagnostics.Metrics;
using Flotilla.Contracts.Queues;

namespace Flotilla.Extensions.Queues;

/// <summary>How an attempt of a job has ended.</summary>
internal enum JobResult
{
    /// <summary>The worker no longer held the job, or could not store the result.</summary>
    Lost,

    /// <summary>The handler's writes were committed, and the job was deleted.</summary>
    Completed,

    /// <summary>The attempt failed, and the job will run again.</summary>
    Retried,

    /// <summary>The last attempt failed.</summary>
    Dead,

    /// <summary>A shutdown returned the job to its queue.</summary>
    Released,
}

/// <summary>The span and the metrics of one attempt. The span continues the trace of the job's enqueuer.</summary>
internal sealed class MeasuredJob : IDisposable
{
    /// <summary>The attribute that names the queue, from OpenTelemetry's conventions for messaging.</summary>
    public const string QueueTag = "messaging.destination.name";

    /// <summary>The error type of an attempt whose lease has expired.</summary>
    public const string ExpiredLease = "lease_expired";

    private const string ResultTag = "flotilla.job.result";
    private const string ErrorTag = "error.type";

    private static readonly Histogram<double> Durations = Seconds("flotilla.job.duration", "Duration of each attempt of a job.");
    private static readonly Histogram<double> Waits = Seconds("flotilla.job.wait.duration", "Time from when a job was due to its claim.");
    private static readonly Counter<long> Failures =
        Instruments.Meter.CreateCounter<long>("flotilla.job.failures", "{attempt}", "Attempts of jobs that have failed.");

    private readonly string _queue;
    private readonly TimeProvider _time;
    private readonly long _started;
    private readonly Activity? _activity;

    public MeasuredJob(string queue, JobKey key, JobRecord? record, TimeSpan waited, TimeProvider time)
    {
        _queue = queue;
        _time = time;
        _started = time.GetTimestamp();
        Waits.Record(Math.Max(0, waited.TotalSeconds), Tag(QueueTag, queue));
        _ = ActivityContext.TryParse(record?.TraceParent, record?.TraceState, isRemote: true, out var enqueuer);
        _activity = Instruments.Source.StartActivity($"process {queue}", ActivityKind.Consumer, enqueuer)?
            .SetTag("messaging.system", "flotilla")
            .SetTag("messaging.operation.name", "process")
            .SetTag(QueueTag, queue)
            .SetTag("messaging.message.id", record?.Id ?? key.Serial)
            .SetTag("flotilla.job.attempt", key.Attempts);
    }

    public JobResult Result { get; set; }

    /// <summary>The kind of exception with which the handler has failed; null if it has not.</summary>
    public string? ErrorType { get; set; }

    /// <summary>Counts a failed attempt.</summary>
    public static void CountFailure(string queue, JobResult result, string? errorType) =>
        Failures.Add(1, Tag(QueueTag, queue), Tag(ResultTag, NameOf(result)), Tag(ErrorTag, errorType));

    /// <inheritdoc/>
    public void Dispose()
    {
        Durations.Record(_time.GetElapsedTime(_started).TotalSeconds, Tag(QueueTag, _queue), Tag(ResultTag, NameOf(Result)));

        // The worker that takes over a lost job counts the failure, because a crashed worker could not.
        if (Result is JobResult.Retried or JobResult.Dead)
        {
            CountFailure(_queue, Result, ErrorType);
        }

        if (ErrorType is not null)
        {
            _activity?.SetTag(ErrorTag, ErrorType).SetStatus(ActivityStatusCode.Error, ErrorType);
        }

        _activity?.SetTag(ResultTag, NameOf(Result)).Dispose();
    }

    private static KeyValuePair<string, object?> Tag(string name, string? value) => new(name, value);

    private static string NameOf(JobResult result) => result switch
    {
        JobResult.Completed => "completed",
        JobResult.Retried => "retried",
        JobResult.Dead => "dead",
        JobResult.Released => "released",
        _ => "lost",
    };

    private static Histogram<double> Seconds(string name, string description) => Instruments.Meter.CreateHistogram(
        name,
        "s",
        description,
        tags: null,
        new InstrumentAdvice<double> { HistogramBucketBoundaries = [0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 60, 300, 1800] });
}
