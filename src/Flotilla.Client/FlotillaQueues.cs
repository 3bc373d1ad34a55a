using System.Text;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Client;

/// <summary>Extension methods that enqueue jobs, and that inspect and manage job queues.</summary>
public static class FlotillaQueues
{
    /// <summary>
    /// Enqueues one job. To enqueue a job atomically with other writes, use <c>Enqueue</c> of a transaction or an atomic batch.
    /// </summary>
    /// <param name="database">The database.</param>
    /// <param name="queue">The queue.</param>
    /// <param name="payload">The job's data; at most 256 KiB as JSON.</param>
    /// <param name="delay">How long the job waits before it can run, by the cluster's clock. A negative delay counts as none.</param>
    /// <param name="id">An ID of at most 200 characters that prevents duplicates; null for none. The job is skipped if the queue has
    /// accepted a job with this ID before. An ID is kept until 24 hours after its job was due.</param>
    /// <param name="cancel">Cancels the call. A job that is already in flight may still be enqueued.</param>
    /// <returns>True if the job was enqueued; false if it was skipped as a duplicate.</returns>
    public static async ValueTask<bool> EnqueueAsync<T>(
        this IFlotillaDatabase database, JobQueue<T> queue, T payload, TimeSpan delay = default, string? id = null,
        CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(database);
        var result = await database.CommitAsync(new AtomicBatch().Enqueue(queue, payload, delay, id), cancel).ConfigureAwait(false);
        return result.DuplicateJobIds.Count == 0;
    }

    /// <summary>Gets the depth and age of an application's queues (<c>GET /queues</c>).</summary>
    /// <param name="client">The client.</param>
    /// <param name="prefix">The application's key prefix, as it passes it to <c>WithPrefix</c>.</param>
    /// <param name="name">The name of one queue; null for all queues that have records.</param>
    /// <param name="cursor">The cursor of the previous page; null for the first page.</param>
    /// <param name="cancel">Cancels the call.</param>
    public static ValueTask<DocumentResult<QueuesDocument>> QueuesAsync(
        this FlotillaClient client, string prefix = "", string? name = null, string? cursor = null, CancellationToken cancel = default)
    {
        var request = RequestFor("GET", "/queues", prefix, name, Field("cursor", cursor));
        return SendAsync(client, request, QueueDocumentsJson.Default.QueuesDocument, cancel);
    }

    /// <summary>
    /// Searches the keys that begin with <c>under</c> for the prefixes of applications that have queues (<c>GET /queues/prefixes</c>). The
    /// search reads all these keys, so its duration grows with their number.
    /// </summary>
    public static async ValueTask<DocumentResult<QueuePrefixesDocument>> QueuePrefixesAsync(
        this FlotillaClient client, string under = "", CancellationToken cancel = default)
    {
        var prefixes = new SortedSet<string>(StringComparer.Ordinal);
        string? cursor = null;
        do
        {
            var request = RequestFor("GET", "/queues/prefixes", under, name: null, Field("cursor", cursor));
            var result = await SendAsync(client, request, QueueDocumentsJson.Default.QueuePrefixesDocument, cancel).ConfigureAwait(false);
            if (result.Document is not { } page)
            {
                return result;
            }

            prefixes.UnionWith(page.Prefixes);
            cursor = page.Cursor;
        }
        while (cursor is not null);

        return new(CallOutcome.Ok, new QueuePrefixesDocument([.. prefixes]), Error: null);
    }

    /// <summary>Gets a page of the selected jobs with their payloads and errors, oldest first (<c>GET /queues/jobs</c>).</summary>
    /// <param name="client">The client.</param>
    /// <param name="jobs">Selects the jobs.</param>
    /// <param name="limit">The maximum number of jobs on the page, from 1 to 1,000.</param>
    /// <param name="cursor">The cursor of the previous page; null for the first page.</param>
    /// <param name="cancel">Cancels the call.</param>
    public static ValueTask<DocumentResult<JobsDocument>> JobsAsync(
        this FlotillaClient client, JobSelection jobs, int limit = 100, string? cursor = null, CancellationToken cancel = default)
    {
        var request = RequestFor("GET", "/queues/jobs", jobs, $"{StateField(jobs)}&limit={limit}{Field("cursor", cursor)}");
        return SendAsync(client, request, QueueDocumentsJson.Default.JobsDocument, cancel);
    }

    /// <summary>
    /// Enqueues a page of dead jobs again, each with all its attempts (<c>POST /queues/retry</c>). Repeat the call with the returned cursor
    /// until the cursor is null. These calls retry each job once, and only jobs that were dead at the first call.
    /// </summary>
    /// <exception cref="ArgumentException">The selection's state is not <see cref="JobState.Dead"/>.</exception>
    public static ValueTask<DocumentResult<JobChangeDocument>> RetryJobsAsync(
        this FlotillaClient client, JobSelection jobs, string? cursor = null, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(jobs);
        return jobs.State == JobState.Dead
            ? ChangeJobsAsync(client, "/queues/retry", jobs, fields: "", cursor, cancel)
            : throw new ArgumentException("Only dead jobs can be retried.", nameof(jobs));
    }

    /// <summary>
    /// Deletes a page of the selected jobs (<c>POST /queues/purge</c>). A running job is deleted only if its lease has expired. Repeat the
    /// call with the returned cursor until the cursor is null. These calls delete only jobs that were in the state at the first call.
    /// </summary>
    public static ValueTask<DocumentResult<JobChangeDocument>> PurgeJobsAsync(
        this FlotillaClient client, JobSelection jobs, string? cursor = null, CancellationToken cancel = default) =>
        ChangeJobsAsync(client, "/queues/purge", jobs, StateField(jobs), cursor, cancel);

    /// <summary>Gets the time of a queue's shard (<c>GET /queues/time</c>).</summary>
    internal static ValueTask<DocumentResult<TimeDocument>> QueueTimeAsync(
        this FlotillaClient client, QueueKeys queue, CancellationToken cancel = default)
    {
        var request = RequestFor("GET", "/queues/time", queue.Prefix, queue.Name, fields: "");
        return SendAsync(client, request, QueueDocumentsJson.Default.TimeDocument, cancel);
    }

    private static async ValueTask<DocumentResult<JobChangeDocument>> ChangeJobsAsync(
        FlotillaClient client, string path, JobSelection jobs, string fields, string? cursor, CancellationToken cancel)
    {
        // A request is repeated if its response is lost. Without a cursor, the repetition would begin anew, and select newer jobs too.
        if (cursor is null)
        {
            var (outcome, now, error) = await client.QueueTimeAsync(new QueueKeys(jobs.Prefix, jobs.Queue), cancel).ConfigureAwait(false);
            if (now is null)
            {
                return new(outcome, Document: null, error);
            }

            cursor = now.Cursor;
        }

        var request = RequestFor("POST", path, jobs, fields + Field("cursor", cursor));
        return await SendAsync(client, request, QueueDocumentsJson.Default.JobChangeDocument, cancel).ConfigureAwait(false);
    }

    private static string Field(string name, string? value) => value is null ? "" : $"&{name}={Uri.EscapeDataString(value)}";

    private static string StateField(JobSelection jobs)
    {
        ArgumentNullException.ThrowIfNull(jobs);
        return Field("state", JobKey.NameOf(jobs.State));
    }

    private static KvRequest RequestFor(string method, string path, JobSelection jobs, string fields)
    {
        ArgumentNullException.ThrowIfNull(jobs);
        return RequestFor(method, path, jobs.Prefix, jobs.Queue, Field("id", jobs.Id) + fields);
    }

    private static KvRequest RequestFor(string method, string path, string prefix, string? name, string fields)
    {
        var target = $"{path}?prefix={Uri.EscapeDataString(prefix)}{Field("name", name)}{fields}";
        var request = method is "GET" ? new KvRequest { Method = method, Path = target } : ChangeRequests.RepeatableChange(method, target);

        // The key sends the request to the leader of the queue's shard.
        return name is null
            ? request with { NeedsAllShards = true }
            : request with { Key = Encoding.UTF8.GetBytes(new QueueKeys(prefix, name).Folder) };
    }

    private static async ValueTask<DocumentResult<T>> SendAsync<T>(
        FlotillaClient client, KvRequest request, JsonTypeInfo<T> type, CancellationToken cancel)
        where T : class
    {
        ArgumentNullException.ThrowIfNull(client);
        return await client.DocumentAsync(request, type, cancel).ConfigureAwait(false);
    }
}

/// <summary>Selects the jobs of a queue that are in one state, to list, retry or purge them.</summary>
/// <param name="Queue">The queue's name.</param>
/// <param name="State">The state of the jobs.</param>
public sealed record JobSelection(string Queue, JobState State)
{
    /// <summary>Gets the application's key prefix, as it passes it to <c>WithPrefix</c>. The default is an empty string.</summary>
    public string Prefix { get; init; } = "";

    /// <summary>Gets the ID of the job to select. The default is null, which selects all jobs in the state.</summary>
    public string? Id { get; init; }
}
