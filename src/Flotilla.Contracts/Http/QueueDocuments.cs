using System.Text.Json.Serialization;

namespace Flotilla.Contracts.Http;

/// <summary>The states of a job in a queue. A completed job is deleted, so it has no state.</summary>
public enum JobState
{
    /// <summary>The job can run as soon as a worker is free.</summary>
    Waiting,

    /// <summary>The job was enqueued with a delay, or it waits for its next attempt after a failure.</summary>
    Delayed,

    /// <summary>A worker has claimed the job.</summary>
    Running,

    /// <summary>All attempts have failed. The job stays in the dead-letter list until an operator retries or purges it.</summary>
    Dead,
}

/// <summary>The response to <c>GET /queues</c>. <paramref name="Cursor"/> leads to the next page, and is null on the last page.</summary>
public sealed record QueuesDocument(IReadOnlyList<QueueDocument> Queues, string? Cursor);

/// <summary>A job queue, with the number of its jobs in each <see cref="JobState"/>.</summary>
public sealed record QueueDocument(string Name, long Waiting, long Delayed, long Running, long Dead)
{
    /// <summary>Gets the key prefix of the application that owns the queue.</summary>
    public string Prefix { get; init; } = "";

    /// <summary>Gets how long the oldest job that is due has been waiting for a worker, in milliseconds; 0 if no job is due.</summary>
    public long AgeMs { get; init; }

    /// <summary>
    /// Gets whether the node has finished counting. If false, the numbers are lower bounds; repeat the request to get the full numbers.
    /// </summary>
    public bool Counted { get; init; }

    /// <summary>Gets whether a quota with eviction covers the queue, so that jobs can be lost.</summary>
    public bool Evictable { get; init; }
}

/// <summary>
/// The response to <c>GET /queues/jobs</c>. <paramref name="Cursor"/> leads to the next page, and is null on the last page.
/// </summary>
public sealed record JobsDocument(IReadOnlyList<JobDocument> Jobs, string? Cursor);

/// <summary>A job in a queue.</summary>
/// <param name="Id">The ID that the enqueuer chose, or else a generated ID.</param>
/// <param name="Attempts">How often workers have claimed the job.</param>
/// <param name="AtMs">A time in Unix milliseconds that depends on the job's state: when a waiting job began to wait, when a delayed job is
/// due, when the lease of a running job expires, or when a dead job failed for the last time.</param>
/// <param name="Payload">The application's data, as JSON text.</param>
public sealed record JobDocument(string Id, int Attempts, long AtMs, string Payload)
{
    /// <summary>Gets when the job was enqueued, in Unix milliseconds; null if the job's record cannot be read.</summary>
    public long? EnqueuedAtMs { get; init; }

    /// <summary>Gets the most recent error that a worker has stored for the job, with its stack trace; null for none.</summary>
    public string? Error { get; init; }
}

/// <summary>The response to <c>POST /queues/retry</c> and <c>POST /queues/purge</c>, which process one page of jobs.</summary>
/// <param name="Jobs">The number of jobs that this request has retried or purged.</param>
/// <param name="Cursor">Repeat the request with this cursor to process the remaining jobs; null if there are none.</param>
public sealed record JobChangeDocument(int Jobs, string? Cursor);

/// <summary>The response to <c>GET /queues/prefixes</c>: key prefixes of applications that have queues.</summary>
public sealed record QueuePrefixesDocument(IReadOnlyList<string> Prefixes)
{
    /// <summary>Gets the cursor with which the search continues; null if it is complete. Later responses can repeat a prefix.</summary>
    public string? Cursor { get; init; }
}

/// <summary>The response to <c>GET /queues/time</c> and <c>GET /time</c>: the time of a shard, in Unix milliseconds.</summary>
internal sealed record TimeDocument(long TimeMs)
{
    /// <summary>For a queue: the first cursor of a retry or a purge that selects only the jobs of this moment.</summary>
    public string? Cursor { get; init; }
}

/// <summary>The source-generated JSON context for the documents of job queues.</summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase,
    DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(QueuesDocument))]
[JsonSerializable(typeof(JobsDocument))]
[JsonSerializable(typeof(JobChangeDocument))]
[JsonSerializable(typeof(QueuePrefixesDocument))]
[JsonSerializable(typeof(TimeDocument))]
internal sealed partial class QueueDocumentsJson : JsonSerializerContext;
