using System.Globalization;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Doctor;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Server;
using Flotilla.Server.Http.Queues;

namespace Flotilla.Cli.Queues;

/// <summary>Prints queues and jobs for <c>flotilla queue list</c> and <c>flotilla queue jobs</c>. Methods return the exit code.</summary>
internal sealed class QueueListing(Invocation invocation, FlotillaClient client)
{
    private readonly QueueDirectory _directory = new(invocation.Shell, client);

    private Shell Shell => invocation.Shell;

    /// <summary>Prints one queue or all queues of an application. Without a prefix, searches for the applications.</summary>
    public async Task<int> PrintQueuesAsync(string? prefix, string? name)
    {
        var (outcome, found, error) = prefix is null ? await _directory.SearchAsync(under: "") : await _directory.ListAsync(prefix, name);
        if (found is null)
        {
            return CommonFlags.Explain(invocation, outcome, error);
        }

        var queues = found.Queues.Where(queue => name is null || queue.Name == name).ToList();
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(Shell.Out, new QueuesDocument(queues, Cursor: null));
        }
        else if (queues.Count == 0)
        {
            Shell.Tell(prefix is null ? "no queue has jobs" : $"no queue has jobs under the prefix '{Printable.Field(prefix)}'");
        }
        else
        {
            GridOf(queues).Write(Shell);
        }

        foreach (var queue in queues.Where(static queue => queue.Evictable))
        {
            invocation.Warn(Printable.Field(new QueueKeys(queue.Prefix, queue.Name).EvictionWarning));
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
            return await _directory.ExplainNoJobsAsync(selection);
        }

        Print(selection, jobs);
        if (cursor is not null && selection.Id is null)
        {
            Shell.Tell($"only the first {limit} jobs are shown; raise --limit to see more");
        }

        return ExitCode.Done;
    }

    private static Grid GridOf(List<QueueDocument> queues)
    {
        var grid = new Grid("Queues", "queue", "prefix", "waiting", "delayed", "running", "dead", "age")
        {
            Caption = "age: how long the oldest due job has waited for a worker",
        };
        foreach (var queue in queues)
        {
            var counts = new[] { queue.Waiting, queue.Delayed, queue.Running, queue.Dead }
                .Select(count => string.Create(CultureInfo.InvariantCulture, $"{(queue.Counted ? "" : "~")}{count}"));
            grid.Add([queue.Name, queue.Prefix, .. counts, AgeOf(TimeSpan.FromMilliseconds(queue.AgeMs))]);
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

    private void Print(JobSelection selection, List<JobDocument> jobs)
    {
        var timeLabel = MeaningOfTime(selection.State);
        if (CommonFlags.Json(invocation))
        {
            jobs.ForEach(job => Json.WriteLine(Shell.Out, job));
        }
        else if (selection.Id is not null)
        {
            jobs.ForEach(job => PrintDetails(job, timeLabel));
        }
        else
        {
            var grid = new Grid($"The {JobKey.NameOf(selection.State)} jobs of {selection.Queue}", "job", "attempts", timeLabel, "error")
            {
                Caption = "--id ID shows a job's payload and stack trace",
            };
            foreach (var job in jobs)
            {
                var firstLineOfError = job.Error?.Split('\n')[0].TrimEnd();
                grid.Add(job.Id, $"{job.Attempts}", TimeOf(job.AtMs), firstLineOfError ?? "-");
            }

            grid.Write(Shell);
        }
    }

    private void PrintDetails(JobDocument job, string timeLabel)
    {
        Shell.Out.WriteLine($"job: {Printable.Field(job.Id)}");
        Shell.Out.WriteLine($"enqueued: {TimeOf(job.EnqueuedAtMs)}");
        Shell.Out.WriteLine($"{timeLabel}: {TimeOf(job.AtMs)}");
        Shell.Out.WriteLine($"attempts: {job.Attempts}");
        Shell.Out.WriteLine($"payload: {Printable.Lines(job.Payload)}");
        Shell.Out.WriteLine($"error: {Printable.Lines(job.Error?.ReplaceLineEndings("\n") ?? "-")}");
    }
}
