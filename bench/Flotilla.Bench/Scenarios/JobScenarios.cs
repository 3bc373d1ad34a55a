using System.Diagnostics;
using Flotilla.Bench.Loads;
using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;
using Flotilla.Cli.Bench;
using Flotilla.Client;

namespace Flotilla.Bench.Scenarios;

/// <summary>Job queues whose handlers do nothing. Redis runs Hangfire. <c>--clients</c> is the worker's concurrency.</summary>
internal static class JobScenarios
{
    private const int JobsPerBatch = 1000;
    private const int BacklogSample = 20_000;

    public static IEnumerable<Scenario> All =>
    [
        new("jobs", "jobs that are enqueued one by one while a worker runs them", ThroughputAsync)
        {
            Options = "--clients 20 --records 10000 --warm-up 1",
            Peers = [Peers.Redis],
        },
        new("job-latency", "the time from the commit of a job to its handler, on an idle cluster", LatencyAsync)
        {
            Options = "--clients 20 --records 300 --warm-up 1",
            Peers = [Peers.Redis],
        },
        new("job-workers", "a backlog that 1, 4 and 16 workers share, each with its own connection and watch", WorkersAsync)
        {
            Options = "--clients 8 --records 20000 --warm-up 1",
        },
        new("job-backlogs", "a new worker's rate with many waiting, delayed or finished jobs", BacklogsAsync)
        {
            Options = "--clients 64 --records 1000000 --rounds 1",
            Setup = Setup.Fresh("--memory 512MiB"),
        },
    ];

    private static async Task ThroughputAsync(Trial trial)
    {
        await using var queue = await JobLoad.OpenAsync(trial.Cluster);
        await queue.StartWorkerAsync(trial.Clients);
        var done = queue.Calls.ReachedAsync(trial.Records);
        var (serversBefore, ownBefore) = (trial.Cluster.Microseconds, Environment.CpuUsage.TotalTime);
        var clock = Stopwatch.StartNew();
        var producers = new ParallelOptions { MaxDegreeOfParallelism = trial.Clients };
        await Parallel.ForAsync(0, trial.Records, producers, async (_, _) => await queue.EnqueueAsync());
        await done;
        trial.Report(
            "",
            new Figure("a second", trial.Records / clock.Elapsed.TotalSeconds),
            new Figure(Figure.ServerTime, (trial.Cluster.Microseconds - serversBefore) / trial.Records),
            new Figure("load's µs", (Environment.CpuUsage.TotalTime - ownBefore).TotalMicroseconds / trial.Records));
    }

    // The time counts from before the enqueue, because a handler can start before the enqueuer has its response.
    private static async Task LatencyAsync(Trial trial)
    {
        await using var queue = await JobLoad.OpenAsync(trial.Cluster);
        await queue.StartWorkerAsync(trial.Clients);
        var latencies = new LatencyHistogram();
        for (var job = 1; job <= trial.Records; job++)
        {
            await Task.Delay(20);
            var called = queue.Calls.ReachedAsync(job);
            var sentAt = Stopwatch.GetTimestamp();
            await queue.EnqueueAsync();
            latencies.Record((long)Stopwatch.GetElapsedTime(sentAt, await called).TotalMicroseconds);
        }

        trial.Report("", new Figure("p50 ms", latencies.Percentile(50) / 1e3), new Figure("p99 ms", latencies.Percentile(99) / 1e3));
    }

    private static async Task WorkersAsync(Trial trial)
    {
        foreach (var workers in new[] { 1, 4, 16 })
        {
            await using var queue = new FlotillaJobs(trial.Nodes.ConnectionString);
            await FillAsync(queue, trial.Records, TimeSpan.Zero);
            trial.Report($"{workers} workers", await RateAsync(trial, queue, trial.Records, workers));
        }
    }

    // Each rate includes the worker's start and its first reads. The last step follows the drain at once, whatever RocksDB has compacted.
    private static async Task BacklogsAsync(Trial trial)
    {
        await using var queue = new FlotillaJobs(trial.Nodes.ConnectionString);
        foreach (var step in new[] { "warm-up", "warm-up", "fresh" })
        {
            await using var fresh = new FlotillaJobs(trial.Nodes.ConnectionString);
            await FillAsync(fresh, BacklogSample, TimeSpan.Zero);
            trial.Report(step, await RateAsync(trial, fresh, BacklogSample));
        }

        await FillAsync(queue, trial.Records + BacklogSample, TimeSpan.Zero);
        trial.Report("waiting", await RateAsync(trial, queue, BacklogSample));

        await queue.StartWorkerAsync(trial.Clients);
        await queue.Calls.ReachedAsync(trial.Records + BacklogSample);
        await queue.StopWorkersAsync();
        await FillAsync(queue, BacklogSample, TimeSpan.Zero);
        trial.Report("finished", await RateAsync(trial, queue, BacklogSample));

        await using var delayed = new FlotillaJobs(trial.Nodes.ConnectionString);
        await FillAsync(delayed, trial.Records, TimeSpan.FromDays(1));
        await FillAsync(delayed, BacklogSample / 2, TimeSpan.FromMilliseconds(1));
        await FillAsync(delayed, BacklogSample / 2, TimeSpan.Zero);
        trial.Report("delayed", await RateAsync(trial, delayed, BacklogSample));
    }

    private static async Task FillAsync(FlotillaJobs queue, int jobs, TimeSpan delay)
    {
        foreach (var chunk in Enumerable.Range(0, jobs).Chunk(JobsPerBatch))
        {
            await queue.Database.CommitAsync(
                chunk.Aggregate(new AtomicBatch(), (batch, _) => batch.Enqueue(queue.Queue, JobLoad.Payload, delay)));
        }
    }

    private static async Task<Figure[]> RateAsync(Trial trial, FlotillaJobs queue, int jobs, int workers = 1)
    {
        var first = queue.Calls.ReachedAsync(queue.Calls.Count + 1);
        var last = queue.Calls.ReachedAsync(queue.Calls.Count + jobs);
        var serversBefore = trial.Cluster.Microseconds;
        var startedAt = Stopwatch.GetTimestamp();
        await Task.WhenAll(Enumerable.Range(0, workers).Select(_ => queue.StartWorkerAsync(trial.Clients)));
        Figure[] figures =
        [
            new("a second", jobs / Stopwatch.GetElapsedTime(startedAt, await last).TotalSeconds),
            new("first job ms", Stopwatch.GetElapsedTime(startedAt, await first).TotalMilliseconds),
            new(Figure.ServerTime, (trial.Cluster.Microseconds - serversBefore) / jobs),
            trial.PeakMemory(),
        ];
        await queue.StopWorkersAsync();
        return figures;
    }
}
