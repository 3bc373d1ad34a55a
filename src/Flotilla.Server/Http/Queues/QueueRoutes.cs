using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Http.Queues;

/// <summary>What a route under <c>/queues</c> does.</summary>
internal enum QueueOperation
{
    /// <summary>Lists the queues, with their depth and age.</summary>
    ListQueues,

    /// <summary>Lists a page of a queue's jobs.</summary>
    ListJobs,

    /// <summary>Enqueues dead jobs again.</summary>
    Retry,

    /// <summary>Deletes jobs.</summary>
    Purge,

    /// <summary>Returns the time of a queue's shard.</summary>
    ReadTime,

    /// <summary>Searches for the key prefixes that have queues.</summary>
    FindPrefixes,
}

/// <summary>
/// The routes under <c>/queues</c>, which the command line, the console and the workers' metrics use. Jobs are ordinary records, so these
/// routes only read and write records, with the permissions of the caller.
/// </summary>
internal sealed class QueueRoutes(RouteServices services, QueueOperation operation)
{
    // A retry has a check, a delete and a put for each job, and a page of jobs is changed by one atomic batch.
    private const int JobsPerRetry = 100;
    private const int JobsPerPurge = 500;

    private readonly QueueReader _reader = new(services.Gateway, services.Options);

    /// <summary>Answers a request.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target) =>
        QueueRequest.Parse(operation, exchange, target.Query, services.Options, out var problem) is { } request
            ? AnswerAsync(exchange, request)
            : exchange.Fail(Problems.BadRequest, problem);

    private static Task Reply<T>(HttpExchange exchange, T document, JsonTypeInfo<T> type)
    {
        var json = JsonScratch.Begin(out var writer);
        JsonSerializer.Serialize(writer, document, type);
        exchange.ResponseHeaders.CacheControl = "no-store";
        return RecordAnswers.SendItems(exchange, json);
    }

    private static string? CursorOf(JobPage page, Version? began) => page.Next is { } next ? new QueueCursor(next, began).ToString() : null;

    private async Task AnswerAsync(HttpExchange exchange, QueueRequest request)
    {
        var json = QueueDocumentsJson.Default;
        try
        {
            await (operation switch
            {
                QueueOperation.ReadTime => Reply(exchange, await _reader.TimeAsync(request.Queue!, request.Call), json.TimeDocument),
                QueueOperation.ListQueues => Reply(exchange, await _reader.QueuesAsync(request), json.QueuesDocument),
                QueueOperation.FindPrefixes => Reply(exchange, await FindPrefixesAsync(request), json.QueuePrefixesDocument),
                QueueOperation.ListJobs => Reply(exchange, await ListAsync(request), json.JobsDocument),
                _ => Reply(exchange, await ChangeAsync(exchange, request), json.JobChangeDocument),
            });
        }
        catch (QueueException failure)
        {
            await RecordAnswers.Failed(exchange, failure.Answer);
        }
    }

    private Task<QueuePrefixesDocument> FindPrefixesAsync(QueueRequest request)
    {
        var search = new PrefixSearch(_reader, request.Prefix, request.Call);
        return request.Cursor is { } cursor ? search.ContinueAsync(cursor.Next) : search.BeginAsync();
    }

    private async Task<JobsDocument> ListAsync(QueueRequest request)
    {
        var page = await _reader.JobsAsync(request, request.Limit);
        return new JobsDocument(page.Jobs.ConvertAll(static job => job.ToDocument()), CursorOf(page, began: null));
    }

    // Retries or purges one page of jobs. The client repeats the request with the returned cursor until there is none.
    private async Task<JobChangeDocument> ChangeAsync(HttpExchange exchange, QueueRequest request)
    {
        exchange.AuditSubject = request.Queue!.FolderOf(request.State);
        var isRetry = operation == QueueOperation.Retry;
        var began = request.Cursor?.Began ?? (await _reader.NowAsync(request.Queue, request.Call)).Start.Began!.Value;
        var page = await _reader.JobsAsync(request, isRetry ? JobsPerRetry : JobsPerPurge);
        var jobs = page.Jobs.FindAll(job => IsSelected(job, began, page.TimeMs));
        var cursor = CursorOf(page, began);
        if (jobs.Count == 0)
        {
            return new JobChangeDocument(Jobs: 0, cursor);
        }

        var commands = isRetry
            ? RetryCommands(request.Queue, jobs, page.TimeMs)
            : jobs.ConvertAll(static job => Command.Delete(job.Record.Key));
        var answer = await services.Gateway.ExecuteAsync(Command.Atomic(commands), request.Call);
        if (answer.Result.Code == ResultCode.VersionMismatch)
        {
            // Another operator has changed one of the jobs, so the next request reads this page again.
            return new JobChangeDocument(Jobs: 0, new QueueCursor(jobs[0].Record.Key, began).ToString());
        }

        if (answer.Result.Code != ResultCode.Ok)
        {
            throw new QueueException(answer);
        }

        // A worker may have claimed a waiting job in the meantime. Its delete then finds nothing.
        var missing = AtomicBatch.ResultsOf(answer.Result).Count(static result => result.Code == ResultCode.NotFound);
        return new JobChangeDocument(jobs.Count - missing, cursor);
    }

    // Whether a retry or a purge applies to a job. Each change of state rewrites a job, so a job with a version above "began" has entered
    // its state after the operation began: it is new, or it was retried and has failed again.
    private static bool IsSelected(ListedJob job, Version began, long nowMs)
    {
        var belongsToWorker = job.Key.State == JobState.Running && job.Key.AtMs > nowMs;
        return job.Record.Version.CompareTo(began) <= 0 && !belongsToWorker;
    }

    // The commands that check that no job has changed, and then replace each dead job by a waiting one with no attempts and no error.
    private static List<Command> RetryCommands(QueueKeys queue, List<ListedJob> jobs, long nowMs)
    {
        var commands = jobs.ConvertAll(static job => Command.Check(job.Record.Key, job.Record.Version));
        foreach (var (key, record, value) in jobs)
        {
            var waitingKey = Encoding.UTF8.GetBytes(queue.KeyOf(key with { State = JobState.Waiting, AtMs = nowMs, Attempts = 0 }));
            commands.Add(Command.Delete(record.Key));
            commands.Add(Command.Put(waitingKey, value is null ? record.Value : (value with { Error = null }).Encode()));
        }

        return commands;
    }
}
