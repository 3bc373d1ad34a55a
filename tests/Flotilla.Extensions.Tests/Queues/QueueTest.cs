using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Extensions.Tests.Queues;

/// <summary>The base of tests that have a queue of their own on the shared node.</summary>
public abstract class QueueTest
{
    protected QueueTest(SharedCluster shared)
    {
        Shared = shared;
        Emails = new JobQueue<string>(WorkerApp.Queue, Own);
    }

    protected SharedCluster Shared { get; }

    protected FlotillaDatabase Db => Shared.Database;

    protected string Own { get; } = SharedCluster.NewPrefix();

    protected JobQueue<string> Emails { get; }

    protected string Folder => Own + "queue/{emails}/";

    protected JobSelection In(JobState state) => new(Emails.Name, state) { Prefix = Own };

    protected async Task<IReadOnlyList<JobDocument>> JobsAsync(JobState state) =>
        (await Db.Client.JobsAsync(In(state), limit: 1000)).Document!.Jobs;

    protected async Task<List<string>> PayloadsAsync(JobState state) =>
        [.. (await JobsAsync(state)).Select(static job => job.Payload.Trim('"'))];

    /// <summary>Waits until exactly this many jobs are in a state.</summary>
    protected Task UntilAsync(JobState state, int jobs) => Shared.UntilAsync(
        $"{Folder}{state.ToString().ToLowerInvariant()}/", records => records.Count == jobs, $"{jobs} jobs are {state}");

    /// <summary>Waits until the queue has no jobs.</summary>
    protected Task DrainedAsync() => Shared.UntilAsync(
        Folder,
        records => records.TrueForAll(record => record.Key.ToString().StartsWith(Folder + "id/", StringComparison.Ordinal)),
        "the queue is empty");

    /// <summary>The counters that the default handler has written.</summary>
    protected async Task<List<string>> DoneAsync() =>
        await Db.ScanAsync(Own + "done/").Select(record => $"{record.Key.ToString()[(Own.Length + 5)..]}={record.Value}").ToListAsync();

    protected async Task SetQuotaAsync(string prefix, long maxBytes, bool evict = false)
    {
        var (_, change, error) = await Db.Client.SetQuotaAsync(new QuotaSetting(prefix, maxBytes, evict), TimeSpan.FromSeconds(30));
        Assert.True(change?.Done, error?.Message);
    }

    private protected Task<WorkerApp> StartAsync(Handle? handle = null, JobWorkerOptions? options = null, TimeProvider? time = null) =>
        new WorkerApp(Shared.Cluster.ConnectionString, Own, handle, options, time).StartAsync();
}
