using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Flotilla.Extensions.Queues;

namespace Flotilla.Extensions.Tests.Queues;

/// <summary>Leases of jobs. A worker on a manual clock renews nothing until the test moves the clock, as if it were paused.</summary>
[Trait("Hazard", "111")]
public sealed class LeaseTests(SharedCluster shared) : QueueTest(shared)
{
    private static readonly JobWorkerOptions Short = WorkerApp.Lasting with { Lease = TimeSpan.FromSeconds(1), Concurrency = 1 };

    private readonly TaskCompletionSource _mayFinish = new(TaskCreationOptions.RunContinuationsAsynchronously);

    [Theory, InlineData(false), InlineData(true)]
    public async Task A_worker_whose_job_was_taken_over_changes_nothing(bool fails)
    {
        await Db.EnqueueAsync(Emails, "a");
        await using var paused = await StartAsync(FinishLateAsync, Short, new ManualClock());
        await paused.CalledAsync(1);
        await using var successor = await StartAsync();
        await DrainedAsync();
        Assert.Equal(2, Assert.Single(successor.Calls).Attempt);

        _mayFinish.SetResult();
        await paused.Host.StopAsync();
        Assert.Equal(["a=1"], await DoneAsync());
        Assert.Empty(await Db.ScanAsync(Folder).ToListAsync());
        Assert.Equal([56], paused.Warnings);

        async Task FinishLateAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            await CountLateAsync(job, tx, cancel);
            Assert.False(fails);
        }
    }

    [Fact]
    public async Task A_job_whose_last_lease_expires_becomes_a_dead_letter_without_running_again()
    {
        await Db.EnqueueAsync(Emails, "a");
        await using var paused = await StartAsync(CountLateAsync, Short, new ManualClock());
        await paused.CalledAsync(1);
        await using var successor = await StartAsync(options: WorkerApp.Lasting with { MaxAttempts = 1 });
        await UntilAsync(JobState.Dead, 1);

        Assert.Contains("stopped renewing", Assert.Single(await JobsAsync(JobState.Dead)).Error);
        Assert.Empty(successor.Calls);
    }

    [Fact]
    public async Task Renewals_keep_a_job_for_longer_than_its_lease_and_it_then_completes()
    {
        var clock = new ManualClock();
        var lease = TimeSpan.FromSeconds(99);
        var token = new TaskCompletionSource<CancellationToken>();
        await Db.EnqueueAsync(Emails, "a");
        await using var app = await StartAsync(RunLongAsync, Short with { Lease = lease }, clock);
        await token.Task;

        var versions = new HashSet<RecordVersion>();
        for (var renewals = 0; renewals < 4; renewals++)
        {
            await clock.TimerAsync(lease / 3);
            Assert.True(versions.Add((await Db.ScanAsync(Folder + "running/").SingleAsync()).Version));
            clock.Advance(lease / 3);
        }

        Assert.False((await token.Task).IsCancellationRequested);
        _mayFinish.SetResult();
        await DrainedAsync();
        Assert.Equal(["a=1"], await DoneAsync());

        Task RunLongAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            token.SetResult(cancel);
            return CountLateAsync(job, tx, cancel);
        }
    }

    [Fact]
    public async Task A_handler_that_returns_after_its_lease_has_expired_fails_its_attempt_and_writes_nothing()
    {
        var clock = new ManualClock();
        await Db.EnqueueAsync(Emails, "a");
        await using var app = await StartAsync(FinishWhenCancelledAsync, Short, clock);
        await app.CalledAsync(1);
        clock.Advance(Short.Lease);

        await UntilAsync(JobState.Delayed, 1);
        Assert.Contains("lease has expired", Assert.Single(await JobsAsync(JobState.Delayed)).Error);
        Assert.Empty(await DoneAsync());

        async Task FinishWhenCancelledAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            await Task.Delay(Timeout.Infinite, cancel).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            tx.Increment($"{Own}done/{job.Payload}");
        }
    }

    [Fact]
    public async Task A_worker_does_not_take_over_a_job_that_it_is_still_running()
    {
        await Db.EnqueueAsync(Emails, "a");
        await using var app = await StartAsync(CountLateAsync, WorkerApp.Lasting with { MaxAttempts = 1 });
        await app.CalledAsync(1);

        // The same attempt with an expired lease, as after an outage. The worker reads it before the next job.
        var running = await Db.ScanAsync(Folder).SingleAsync();
        var expired = $"{Folder}running/1000000000000{running.Key.ToString()[^29..]}";
        await Db.CommitAsync(new AtomicBatch().Delete(running.Key).Put(expired, running.Value));
        await Db.EnqueueAsync(Emails, "b");
        await app.CalledAsync(2);
        Assert.Empty(await JobsAsync(JobState.Dead));

        // Once the attempt has ended without removing the record, the worker looks at it again.
        _mayFinish.SetResult();
        await UntilAsync(JobState.Dead, 1);
    }

    [Fact]
    public async Task A_claim_that_has_outlasted_its_lease_is_renewed_before_the_handler_is_called()
    {
        var clock = new ManualClock();
        using var database = SharedCluster.Connect(Shared.Cluster.ConnectionString, clock);
        var store = new JobStore(database, new QueueKeys(Own, Emails.Name));
        await Db.EnqueueAsync(Emails, "a");
        var waiting = await store.ReadAsync(new JobKey(JobState.Waiting, 0, "", 0), limit: 1, CancellationToken.None);
        var claimedAt = clock.GetTimestamp();
        var claimed = Assert.Single(await store.ClaimAsync(waiting.Jobs, Short.Lease, CancellationToken.None));
        clock.Advance(10 * Short.Lease);

        using var held = new HeldJob(store, claimed, Short.Lease, new WorkerLog(new LogLines(), store.Keys, clock));
        await held.StartAsync(claimedAt, CancellationToken.None);
        Assert.False(held.Expired.IsCancellationRequested);
        Assert.NotEqual(claimed.Version, (await Db.ScanAsync(Folder).SingleAsync()).Version);
    }

    [Fact]
    public async Task Jobs_whose_leases_have_expired_repeatedly_run_one_at_a_time_beside_new_jobs()
    {
        using var turns = new SemaphoreSlim(0);
        await Db.CommitAsync(new AtomicBatch().Enqueue(Emails, "a").Enqueue(Emails, "b").Enqueue(Emails, "c"));
        foreach (var job in await Db.ScanAsync(Folder).ToListAsync())
        {
            var running = job.Key.ToString().Replace("/waiting/", "/running/", StringComparison.Ordinal)[..^1] + "2";
            await Db.CommitAsync(new AtomicBatch().Delete(job.Key).Put(running, job.Value));
        }

        await using var app = await StartAsync((job, _, cancel) => job.Payload is "new" ? Task.CompletedTask : turns.WaitAsync(cancel));
        await app.CalledAsync(1);
        await Db.EnqueueAsync(Emails, "new");
        await app.CalledAsync(2);
        Assert.Equal(["a", "new"], app.Calls.Select(static job => job.Payload));
        Assert.Equal([2, 2], (await JobsAsync(JobState.Running)).Take(2).Select(static job => job.Attempts));

        turns.Release(3);
        await DrainedAsync();
        Assert.Equal(["a", "new", "b", "c"], app.Calls.Select(static job => job.Payload));
    }

    private Task CountLateAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
    {
        tx.Increment($"{Own}done/{job.Payload}");
        return _mayFinish.Task;
    }
}
