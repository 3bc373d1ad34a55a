using Flotilla.Client;

namespace Flotilla.Extensions;

/// <summary>
/// Processes the jobs of a queue. Register a handler with <c>WithWorker</c>. Each call gets a new instance in a new dependency injection
/// scope.
/// </summary>
/// <typeparam name="T">The type of the jobs' payloads.</typeparam>
public interface IJobHandler<T>
{
    /// <summary>Processes a job. Return to complete the job. Throw to fail this attempt, so that the job is retried later.</summary>
    /// <param name="job">The job.</param>
    /// <param name="tx">The transaction that completes the job. Its writes happen exactly once: they commit together with the completion,
    /// and only if this worker still holds the job. Everything else that the handler does can happen more than once. If a record that you
    /// read through the transaction changes before the commit, the handler is called again immediately.</param>
    /// <param name="cancel">Cancelled when the job's lease has expired, or when a shutdown cannot wait for the job any longer. From then
    /// on, returning does not complete the job: the writes of <paramref name="tx"/> are discarded, and the job runs again.</param>
    Task HandleAsync(Job<T> job, FlotillaTransaction tx, CancellationToken cancel);
}

/// <summary>A job that a worker has claimed.</summary>
/// <typeparam name="T">The type of the payload.</typeparam>
/// <param name="Id">The ID that the enqueuer chose, or else a generated ID. All attempts have the same ID, so you can pass it to other
/// services as an idempotency key.</param>
/// <param name="Payload">The data that was enqueued.</param>
public sealed record Job<T>(string Id, T Payload)
{
    /// <summary>Gets the number of this attempt, starting at 1.</summary>
    public int Attempt { get; init; } = 1;

    /// <summary>Gets when the job was enqueued, by the cluster's clock.</summary>
    public DateTimeOffset EnqueuedAt { get; init; }
}
