using System.Globalization;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Doctor;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Server;
using Flotilla.Server.Queues;

namespace Flotilla.Cli.Queues;

/// <summary>Prints queues and jobs for <c>flotilla queue list</c> and <c>flotilla queue jobs</c>. Methods return the exit code.</summary>
internal sealed class QueueListing(Invocation invocation, FlotillaClient client)
{
    // Each request waits a second for the node's count.
    private const int MaxRequestsForCount = 30;

    private Shell Shell => invocation.Shell;

    /// <summary>Says that no job matches a selection.</summary>
    public static int ExplainNoJobs(Shell shell, JobSelection jobs)
    {
        var which = $"{JobKey.NameOf(jobs.State)} job{(jobs.Id is null ? "s" : $" with the ID {Printable.Field(jobs.Id)}")}";
        shell.Tell($"the queue {jobs.Queue} has no {which}{PrefixHint(jobs.Prefix)}");
        return jobs.Id is null ? ExitCode.Done : ExitCode.NotFound;
    }

    /// <summary>Prints one queue, or all queues of an application.</summary>
    public async Task<int> PrintQueuesAsync(string prefix, string? name)
    {
        var queues = new List<QueueDocument>();
        string? cursor = null;
        do
        {
            var (outcome, page, error) = await CountAsync(prefix, name, cursor);
            if (page is null)
            {
                return CommonFlags.Explain(invocation, outcome, error);
            }

            queues.AddRange(page.Queues);
            cursor = page.Cursor;
        }
        while (cursor is not null);

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(Shell.Out, new QueuesDocument(queues, Cursor: null));
        }
        else if (queues.Count == 0)
        {
            Shell.Tell($"no queue has jobs{PrefixHint(prefix)}");
        }
        else
        {
            GridOf(queues).Write(Shell);
        }

        foreach (var queue in queues.Where(static queue => queue.Evictable))
        {
            invocation.Warn(new QueueKeys(prefix, queue.Name).EvictionWarning);
        }

        return ExitCode.Done;
    }

    /// <summary>Prints the selected jobs, oldest first.</summary>
    public async Task<int> PrintJobsAsync(JobSelection selection, int limit)
    {
        var jobs = new List<JobDocument>();
        string? cursor = null;
        do
        {
            var pageSize = Math.Min(limit - jobs.Count, QueueRequest.MaxLimit);
            var (outcome, page, error) = await client.JobsAsync(selection, pageSize, cursor, Shell.Stop);
            if (page is null)
            {
                return CommonFlags.Explain(invocation, outcome, error);
            }

            jobs.AddRange(page.Jobs);
            cursor = page.Cursor;
        }
        while (cursor is not null && jobs.Count < limit);

        if (jobs.Count == 0)
        {
            return ExplainNoJobs(Shell, selection);
        }

        Print(selection, jobs);
        if (cursor is not null && selection.Id is null)
        {
            Shell.Tell($"only the first {limit} jobs are shown; raise --limit to see more");
        }

        return ExitCode.Done;
    }

    private static string PrefixHint(string prefix) => prefix is ""
        ? ". If the application calls WithPrefix, give its prefix with --prefix"
        : $" under the prefix {Printable.Field(prefix)}";

    private static Grid GridOf(List<QueueDocument> queues)
    {
        var grid = new Grid("Queues", "queue", "waiting", "delayed", "running", "dead", "age")
        {
            Caption = "age: how long the oldest due job has waited for a worker",
        };
        foreach (var queue in queues)
        {
            var counts = new[] { queue.Waiting, queue.Delayed, queue.Running, queue.Dead }
                .Select(count => string.Create(CultureInfo.InvariantCulture, $"{(queue.Counted ? "" : "~")}{count}"));
            grid.Add([queue.Name, .. counts, AgeOf(TimeSpan.FromMilliseconds(queue.AgeMs))]);
        }

        return grid;
    }

    private static string AgeOf(TimeSpan age) => age.TotalSeconds switch
    {
        0 => "-",
        < 120 => $"{age.TotalSeconds:0} s",
        _ => CommonChecks.Span(age),
    };

    private static string TimeOf(long? unixMs) => unixMs is { } ms
        ? DateTimeOffset.FromUnixTimeMilliseconds(ms).ToString("yyyy-MM-dd'T'HH:mm:ss'Z'", CultureInfo.InvariantCulture)
        : "-";

    private static string MeaningOfTime(JobState state) => state switch
    {
        JobState.Waiting => "waiting since",
        JobState.Delayed => "due",
        JobState.Running => "lease ends",
        _ => "failed",
    };

    private async Task<DocumentResult<QueuesDocument>> CountAsync(string prefix, string? name, string? cursor)
    {
        for (var requests = 1; ; requests++)
        {
            var result = await client.QueuesAsync(prefix, name, cursor, Shell.Stop);
            if (result.Document?.Queues.All(static queue => queue.Counted) != false || requests == MaxRequestsForCount)
            {
                return result;
            }
        }
    }

    private void Print(JobSelection selection, List<JobDocument> jobs)
    {
        var time = MeaningOfTime(selection.State);
        if (CommonFlags.Json(invocation))
        {
            jobs.ForEach(job => Json.WriteLine(Shell.Out, job));
        }
        else if (selection.Id is not null)
        {
            jobs.ForEach(job => PrintDetails(job, time));
        }
        else
        {
            var grid = new Grid($"The {JobKey.NameOf(selection.State)} jobs of {selection.Queue}", "job", "attempts", time, "error")
            {
                Caption = "--job ID shows a job's payload and stack trace",
            };
            jobs.ForEach(job => grid.Add(job.Id, $"{job.Attempts}", TimeOf(job.AtMs), job.Error?.Split('\n')[0].TrimEnd() ?? "-"));
            grid.Write(Shell);
        }
    }

    private void PrintDetails(JobDocument job, string time)
    {
        Shell.Out.WriteLine($"job: {Printable.Field(job.Id)}");
        Shell.Out.WriteLine($"enqueued: {TimeOf(job.EnqueuedAtMs)}");
        Shell.Out.WriteLine($"{time}: {TimeOf(job.AtMs)}");
        Shell.Out.WriteLine($"attempts: {job.Attempts}");
        Shell.Out.WriteLine($"payload: {Printable.Lines(job.Payload)}");
        Shell.Out.WriteLine($"error: {Printable.Lines(job.Error?.ReplaceLineEndings("\n") ?? "-")}");
    }
}
