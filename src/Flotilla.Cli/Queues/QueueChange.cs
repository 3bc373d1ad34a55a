using Flotilla.Cli.Commands;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Server;

namespace Flotilla.Cli.Queues;

/// <summary>Runs <c>flotilla queue retry</c> and <c>flotilla queue purge</c>, page by page. Methods return the exit code.</summary>
internal sealed class QueueChange(Invocation invocation, FlotillaClient client, JobSelection jobs)
{
    private readonly QueueDirectory _directory = new(invocation.Shell, client);

    private Shell Shell => invocation.Shell;

    /// <summary>Enqueues the selected dead jobs again.</summary>
    public Task<int> RetryAsync() => ChangeAllPagesAsync("retried", cursor => client.RetryJobsAsync(jobs, cursor, Shell.Stop));

    /// <summary>Deletes the selected jobs, after asking unless <paramref name="isConfirmed"/>.</summary>
    public async Task<int> PurgeAsync(bool isConfirmed)
    {
        // Jobs that arrive while the operator reads the question are not among those that the operator agrees to delete.
        var (outcome, start, error) = await client.QueueTimeAsync(new QueueKeys(jobs.Prefix, jobs.Queue), Shell.Stop);
        if (start is null)
        {
            return CommonFlags.Explain(invocation, outcome, error);
        }

        if (!isConfirmed && !await Consent.AskAsync(Shell, await PurgeWarningAsync(), "Nothing was deleted."))
        {
            return ExitCode.Failed;
        }

        return await ChangeAllPagesAsync("purged", cursor => client.PurgeJobsAsync(jobs, cursor ?? start.Cursor, Shell.Stop));
    }

    private async Task<string> PurgeWarningAsync()
    {
        var state = JobKey.NameOf(jobs.State);
        var which = jobs.Id is null ? $"all {state} jobs" : $"the {state} job {Printable.Field(jobs.Id)}";
        var warning = $"This permanently deletes {which} of the queue {QueueDirectory.WordsOf(jobs.Prefix, jobs.Queue)}.";
        if (jobs.Id is null && (await _directory.ListAsync(jobs.Prefix, jobs.Queue)).Document?.Queues is [var queue])
        {
            warning += jobs.State switch
            {
                JobState.Waiting => $" It has {queue.Waiting} of them.",
                JobState.Delayed => $" It has {queue.Delayed} of them.",
                JobState.Running => $" It has {queue.Running} of them. A job whose lease has not expired is kept.",
                _ => $" It has {queue.Dead} of them.",
            };
        }

        return warning + "\n";
    }

    private async Task<int> ChangeAllPagesAsync(string pastTense, Func<string?, ValueTask<DocumentResult<JobChangeDocument>>> changePage)
    {
        var changed = 0;
        string? cursor = null;
        do
        {
            var (outcome, page, error) = await changePage(cursor);
            if (page is null)
            {
                if (changed > 0)
                {
                    Shell.Tell($"{pastTense} {Count(changed)} before the following error; repeat the command for the others");
                }

                return CommonFlags.Explain(invocation, outcome, error, ifUnknown: "repeat the command");
            }

            changed += page.Jobs;
            cursor = page.Cursor;
        }
        while (cursor is not null);

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(Shell.Out, new JobChangeDocument(changed, Cursor: null));
        }
        else if (changed > 0)
        {
            Shell.Out.WriteLine($"{pastTense} {Count(changed)}");
        }

        if (changed == 0 && jobs.State == JobState.Running)
        {
            Shell.Tell("no job was purged: a running job can be purged only after its worker has stopped and its lease has expired");
            return jobs.Id is null ? ExitCode.Done : ExitCode.NotFound;
        }

        return changed > 0 ? ExitCode.Done : await _directory.ExplainNoJobsAsync(jobs);
    }

    private static string Count(int count) => count == 1 ? "1 job" : $"{count} jobs";
}
