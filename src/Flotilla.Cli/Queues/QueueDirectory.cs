using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Server;

namespace Flotilla.Cli.Queues;

/// <summary>
/// Finds job queues and their jobs, and explains to an operator why a command has found none. Each application keeps its queues under a key
/// prefix of its own, so a queue is identified by that prefix and its name.
/// </summary>
internal sealed class QueueDirectory(Shell shell, FlotillaClient client)
{
    // A node counts the jobs in the background, and each request waits up to a second for the result.
    private const int MaxRequestsForCount = 30;
    private const int MaxSuggestions = 10;

    /// <summary>A queue as a command line names it.</summary>
    public static string WordsOf(string prefix, string name) => prefix is "" ? name : $"{name} --prefix {ShellLine.Word(prefix)}";

    /// <summary>Lists one queue, or all queues of an application, with their full counts.</summary>
    public async Task<DocumentResult<QueuesDocument>> ListAsync(string prefix, string? name = null)
    {
        var queues = new List<QueueDocument>();
        string? cursor = null;
        do
        {
            var result = await CountAsync(prefix, name, cursor);
            if (result.Document is not { } page)
            {
                return result;
            }

            queues.AddRange(page.Queues);
            cursor = page.Cursor;
        }
        while (cursor is not null);

        return new(CallOutcome.Ok, new QueuesDocument(queues, Cursor: null), Error: null);
    }

    /// <summary>Lists the queues of all applications that a search below a key prefix finds.</summary>
    public async Task<DocumentResult<QueuesDocument>> SearchAsync(string under)
    {
        var (outcome, found, error) = await client.QueuePrefixesAsync(under, shell.Stop);
        var queues = new List<QueueDocument>();
        foreach (var prefix in found?.Prefixes ?? [])
        {
            var result = await ListAsync(prefix);
            if (result.Document is null)
            {
                return result;
            }

            queues.AddRange(result.Document.Queues);
        }

        return new(outcome, found is null ? null : new QueuesDocument(queues, Cursor: null), error);
    }

    /// <summary>Says why no job matches a selection, and returns the exit code.</summary>
    public async Task<int> ExplainNoJobsAsync(JobSelection jobs)
    {
        var queue = WordsOf(jobs.Prefix, jobs.Queue);

        // The queue is certainly missing only if the first page is the whole list, which a null cursor shows.
        var firstPage = (await client.QueuesAsync(jobs.Prefix, cancel: shell.Stop)).Document;
        if (firstPage is { Cursor: null, Queues: var siblings } && !siblings.Any(sibling => sibling.Name == jobs.Queue))
        {
            var others = siblings.Count > 0 ? siblings : (await SearchAsync(under: "")).Document?.Queues ?? [];
            var names = others.Take(MaxSuggestions).Select(static other => WordsOf(other.Prefix, other.Name));
            var suggestions = others.Count == 0 ? "" : $". These queues have records: {string.Join(", ", names)}";
            shell.Tell($"the queue {queue} is empty or does not exist{suggestions}");
            return ExitCode.NotFound;
        }

        var state = JobKey.NameOf(jobs.State);
        if (jobs.Id is null)
        {
            shell.Tell($"the queue {queue} has no {state} jobs");
            return ExitCode.Done;
        }

        var hint = await StateOfAsync(jobs) is { } actual ? $". That job is {actual}; see it with: queue jobs --state {actual}" : "";
        shell.Tell($"the queue {queue} has no {state} job with the ID {Printable.Field(jobs.Id)}{hint}");
        return ExitCode.NotFound;
    }

    // Looks for the selected job in the other states. Returns the name of the state that has it, or null.
    private async Task<string?> StateOfAsync(JobSelection job)
    {
        foreach (var state in Enum.GetValues<JobState>().Where(state => state != job.State))
        {
            // A page can be empty although more pages follow, so continue until one has the job or the list ends.
            JobsDocument? page = null;
            do
            {
                page = (await client.JobsAsync(job with { State = state }, limit: 1, page?.Cursor, shell.Stop)).Document;
            }
            while (page is { Jobs: [], Cursor: not null });

            if (page is { Jobs: [_] })
            {
                return JobKey.NameOf(state);
            }
        }

        return null;
    }

    /// <summary>Requests one page of queues, and repeats the request until the node has finished counting their jobs.</summary>
    private async Task<DocumentResult<QueuesDocument>> CountAsync(string prefix, string? name, string? cursor)
    {
        for (var requests = 1; ; requests++)
        {
            var result = await client.QueuesAsync(prefix, name, cursor, shell.Stop);
            var isStillCounting = result.Document is { } page && page.Queues.Any(static queue => !queue.Counted);
            if (!isStillCounting || requests == MaxRequestsForCount)
            {
                return result;
            }
        }
    }
}
