using Flotilla.Apps;
using Flotilla.Client;
using Flotilla.Cluster.Tests.Harness;
using Flotilla.Contracts.Http;

namespace Flotilla.Cluster.Tests;

/// <summary>Job queues with worker processes that crash, on nodes that fail or run out of space.</summary>
[Slow]
public sealed class QueueFaultTests(ITestOutputHelper output)
{
    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Fact]
    [Trait("Hazard", "111")]
    public async Task Under_random_faults_each_committed_job_has_its_writes_once_and_no_other_job_runs()
    {
        var (orders, rounds) = Soak.IsOn ? (100_000, 8) : (300, 1);
        var seed = int.TryParse(Environment.GetEnvironmentVariable("FLOTILLA_ROUND"), out var round) ? round : 0;
        await using var cluster = new TestCluster(3, "--exit-with-input");
        await cluster.StartAsync();
        using var faults = new QueueFaults(cluster, new Random(seed));
        using var db = new FlotillaDatabase(cluster.Options);
        using var load = new OrderLoad(cluster);

        // Orders arrive during each fault. Each round has every kind of fault once, in random order.
        var schedule = Enumerable.Range(0, rounds).SelectMany(_ => faults.Shuffled()).ToList();
        foreach (var fault in schedule)
        {
            await load.CommitAsync(atLeast: (orders / schedule.Count) + 1, during: fault());
        }

        await DrainedAsync(db);
        var committed = await NamesAsync(db, "order/");
        var done = await db.ScanAsync("done/", Cancel).ToListAsync(Cancel);
        Assert.InRange(committed.Count, orders, int.MaxValue);
        Assert.DoesNotContain(done, static counter => counter.Value != "1");
        Assert.Equal(committed, await NamesAsync(db, "done/"));
        Assert.Empty(await NamesAsync(db, "orphan/"));
        Assert.Empty(load.Acknowledged.Except(committed, StringComparer.Ordinal));
        output.WriteLine($"seed {seed}: {committed.Count} jobs, {schedule.Count} faults; {load.Tally}");
        output.WriteLine($"{faults.TakenOver} jobs were taken over, and {faults.Fenced} attempts were fenced");

        // One round can miss the jobs in flight, but the soak's rounds must exercise the fence.
        Assert.True(!Soak.IsOn || (faults.TakenOver > 0 && faults.Fenced > 0), "no fault has interrupted a job");
    }

    [Fact]
    [Trait("Hazard", "112")]
    public async Task A_job_that_always_crashes_its_process_ends_as_the_only_dead_letter()
    {
        const int Others = 40;
        await using var cluster = new TestCluster(1);
        await cluster.StartAsync();
        using var db = new FlotillaDatabase(cluster.Options);
        var payloads = Enumerable.Range(0, Others).Select(static i => $"{i}").Prepend(JobWorkerApp.Poison);
        await db.CommitAsync(payloads.Aggregate(new AtomicBatch(), static (batch, one) => batch.Enqueue(JobWorkerApp.Queue, one)), Cancel);

        // Like an orchestrator, the test starts the worker again after each crash.
        var crashes = 0;
        while (true)
        {
            using var worker = new App("jobs", $"{cluster.Endpoints[0]},timeout=5m", "4", "2");
            await Eventually.IsTrueAsync(async () => worker.HasExited || await IsDrainedAsync(db), "a crash, or the end of the queue");
            if (!worker.HasExited)
            {
                break;
            }

            Assert.InRange(++crashes, 1, 4);
        }

        var dead = (await db.Client.JobsAsync(new JobSelection(JobWorkerApp.Queue.Name, JobState.Dead), cancel: Cancel)).Document!.Jobs;
        Assert.Equal(($"\"{JobWorkerApp.Poison}\"", 4), (Assert.Single(dead).Payload, dead[0].Attempts));
        Assert.Equal(Others, (await NamesAsync(db, "done/")).Count);
    }

    /// <summary>With segments of 8 MiB, a disk is low below 32 MiB and full below 16.</summary>
    [Fact]
    [Trait("Hazard", "16")]
    public async Task A_queue_drains_on_a_disk_that_refuses_new_records()
    {
        const int Jobs = 300;
        await using var cluster = new TestCluster(1, "--segment-size", "8MiB");
        using var disk = new SmallDisk(cluster.DataDir(cluster.Nodes[0]), mebibytes: 96);
        cluster.Nodes[0].Under = disk.Under;
        await cluster.StartAsync();
        using var db = new FlotillaDatabase(cluster.Options);
        var batch = Enumerable.Range(0, Jobs).Aggregate(
            new AtomicBatch(), static (batch, i) => batch.Put($"order/{i}", "").Put($"done/{i}", "0").Enqueue(JobWorkerApp.Queue, $"{i}"));
        await db.CommitAsync(batch, Cancel);

        disk.Fill(leaveMiB: 28);
        using var hasty = new FlotillaClient(cluster.Options with { Timeout = TimeSpan.FromSeconds(1) });
        await Eventually.IsTrueAsync(IsRefusedAsync, "new records are refused");
        using var worker = new App("jobs", $"{cluster.Endpoints[0]},timeout=5m", "1", "3600");
        await DrainedAsync(db);

        Assert.Equal(Jobs, await db.ScanAsync("done/", Cancel).CountAsync(static counter => counter.Value == "1", Cancel));
        await Eventually.IsTrueAsync(IsRefusedAsync, "new records are still refused");

        async Task<bool> IsRefusedAsync() => (await hasty.PutAsync("new"u8.ToArray(), default, cancel: Cancel)).Error?.Code is "overloaded";
    }

    private static Task DrainedAsync(FlotillaDatabase db) =>
        Eventually.IsTrueAsync(() => IsDrainedAsync(db), "the queue is empty", seconds: Soak.IsOn ? 900 : 90);

    // One page of one shard shows one moment, so a job that is moving cannot be missed.
    private static async Task<bool> IsDrainedAsync(FlotillaDatabase db) =>
        (await db.Client.ListAsync("queue/{orders}/"u8.ToArray(), limit: 50, cancel: Cancel)).Document?.Items
            .All(static job => job.Key!.Contains("/dead/", StringComparison.Ordinal)) == true;

    private static async Task<List<string>> NamesAsync(FlotillaDatabase db, string prefix) =>
        await db.ScanAsync(prefix, Cancel).Select(record => record.Key.ToString()[prefix.Length..]).ToListAsync(Cancel);
}
