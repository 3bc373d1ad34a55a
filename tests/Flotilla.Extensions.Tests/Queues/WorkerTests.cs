using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Extensions.Queues;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Flotilla.Extensions.Tests.Queues;

/// <summary>Workers that keep their leases.</summary>
public sealed class WorkerTests(SharedCluster shared) : QueueTest(shared)
{
    private static readonly JobWorkerOptions Retrying = WorkerApp.Lasting with { RetryDelay = TimeSpan.Zero, MaxAttempts = 3 };

    [Fact]
    public async Task A_worker_runs_old_and_new_jobs_in_order_and_leaves_only_their_writes()
    {
        await Db.CommitAsync(new AtomicBatch().Enqueue(Emails, "a", id: "first").Enqueue(Emails, "b"));
        await using var app = await StartAsync(options: WorkerApp.Lasting with { Concurrency = 1 });
        await DrainedAsync();
        await Db.EnqueueAsync(app.Host.Services.GetRequiredService<JobQueue<string>>(), "c");
        await DrainedAsync();

        Assert.Equal(["a", "b", "c"], app.Calls.Select(static job => job.Payload));
        Assert.Equal(("first", 1), (app.Calls[0].Id, app.Calls[0].Attempt));
        Assert.Equal(["a=1", "b=1", "c=1"], await DoneAsync());
        Assert.False(await Db.EnqueueAsync(Emails, "a", id: "first"));
        Assert.Empty(app.Warnings);
    }

    [Fact]
    public async Task Follow_up_jobs_name_the_first_job_of_their_sequence_as_their_origin()
    {
        await Db.EnqueueAsync(Emails, "first");
        await using var app = await StartAsync((job, tx, _) =>
        {
            var isFirst = job.Payload == "first";
            tx.Enqueue(Emails, isFirst ? "second" : "third", isFirst ? TimeSpan.Zero : TimeSpan.FromDays(1));
            return Task.CompletedTask;
        });
        await UntilAsync(JobState.Delayed, 1);

        var third = await Db.ScanAsync(Folder + "delayed/").SingleAsync();
        Assert.Contains($"\"origin\":\"{app.Calls[0].Id}\"", third.Value.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Several_workers_share_a_backlog_and_call_a_handler_once_for_each_job()
    {
        await using var first = await StartAsync();
        await using var second = await StartAsync();
        await using var third = await StartAsync();
        await Task.WhenAll(Enumerable.Range(0, 300).Select(i => Db.EnqueueAsync(Emails, $"{i}").AsTask()));
        await DrainedAsync();

        Assert.Equal(300, first.Calls.Count + second.Calls.Count + third.Calls.Count);
        Assert.Equal(300, (await DoneAsync()).Count(static counter => counter.EndsWith("=1", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task A_worker_claims_no_more_jobs_than_its_concurrency()
    {
        using var turns = new SemaphoreSlim(0);
        await Db.CommitAsync(Enumerable.Range(0, 5).Aggregate(new AtomicBatch(), (batch, i) => batch.Enqueue(Emails, $"{i}")));
        await using var app = await StartAsync((_, _, cancel) => turns.WaitAsync(cancel), WorkerApp.Lasting with { Concurrency = 3 });
        await app.CalledAsync(3);
        Assert.Equal(["3", "4"], await PayloadsAsync(JobState.Waiting));

        turns.Release();
        await app.CalledAsync(4);
        Assert.Equal(["4"], await PayloadsAsync(JobState.Waiting));
    }

    [Fact]
    public async Task A_delayed_job_runs_when_it_is_due_and_not_before()
    {
        var ranAt = DateTimeOffset.MinValue;
        await Db.EnqueueAsync(Emails, "tomorrow", TimeSpan.FromDays(1));
        await using var app = await StartAsync((_, _, _) => Task.FromResult(ranAt = DateTimeOffset.UtcNow));
        var delay = TimeSpan.FromMilliseconds(300);
        var enqueuedAt = DateTimeOffset.UtcNow;
        await app.Host.Services.GetRequiredService<IFlotillaDatabase>().EnqueueAsync(Emails, "soon", delay);
        await app.CalledAsync(1);
        await UntilAsync(JobState.Running, 0);

        // The shard's time has whole milliseconds.
        Assert.InRange(ranAt - enqueuedAt, delay - TimeSpan.FromMilliseconds(2), TimeSpan.MaxValue);
        Assert.Equal(["tomorrow"], await PayloadsAsync(JobState.Delayed));
    }

    [Fact]
    public async Task A_job_that_commits_behind_the_position_of_a_worker_is_found()
    {
        using var turns = new SemaphoreSlim(0);
        await Db.CommitAsync(Enumerable.Range(0, 40).Aggregate(new AtomicBatch(), (batch, i) => batch.Enqueue(Emails, $"{i}")));
        var first = await Db.ScanAsync(Folder).FirstAsync();
        await Db.DeleteAsync(first.Key);
        await using var app = await StartAsync((_, _, cancel) => turns.WaitAsync(cancel), WorkerApp.Lasting with { Concurrency = 1 });
        await app.CalledAsync(1);

        await Db.PutAsync(first.Key, first.Value);
        turns.Release(40);
        await DrainedAsync();
        Assert.Equal(40, app.Calls.Count);
    }

    [Fact]
    public async Task A_failing_job_writes_nothing_becomes_a_dead_letter_and_can_be_retried()
    {
        var isBroken = true;
        await using var app = await StartAsync(SendAsync, Retrying);
        await Db.EnqueueAsync(Emails, "a");
        await UntilAsync(JobState.Dead, 1);

        var dead = Assert.Single(await JobsAsync(JobState.Dead));
        Assert.Equal([(dead.Id, 1), (dead.Id, 2), (dead.Id, 3)], app.Calls.Select(static job => (job.Id, job.Attempt)));
        Assert.StartsWith("System.IO.IOException: no mail server \ufffd", dead.Error);
        Assert.InRange(dead.Error!.Length, 4000, 4001);
        Assert.Empty(await DoneAsync());
        await app.LoggedAsync(53);

        isBroken = false;
        Assert.Equal(1, (await Db.Client.RetryJobsAsync(In(JobState.Dead))).Document!.Jobs);
        await DrainedAsync();
        Assert.Equal((dead.Id, 1), (app.Calls[^1].Id, app.Calls[^1].Attempt));
        Assert.Equal(["a=1"], await DoneAsync());

        Task SendAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            tx.Increment($"{Own}done/{job.Payload}");
            return isBroken ? throw new IOException("no mail server \ud800" + new string('x', 10_000)) : Task.CompletedTask;
        }
    }

    [Fact]
    public async Task A_failed_job_waits_for_its_backoff_with_its_error()
    {
        await using var app = await StartAsync(static (_, _, _) => throw new OperationCanceledException("an HTTP timeout"));
        await Db.EnqueueAsync(Emails, "a");
        await UntilAsync(JobState.Delayed, 1);

        var job = Assert.Single(await JobsAsync(JobState.Delayed));
        Assert.Contains("an HTTP timeout", job.Error);
        Assert.InRange(TimeSpan.FromMilliseconds(job.AtMs - job.EnqueuedAtMs!.Value).TotalMinutes, 60, 80);
    }

    [Theory, InlineData(1, 0, 5), InlineData(2, 0, 10), InlineData(3, 1, 25), InlineData(11, 0, 3600), InlineData(999, 1, 4500)]
    public void The_backoff_doubles_up_to_an_hour(int attempt, double jitter, int seconds) =>
        Assert.Equal(TimeSpan.FromSeconds(seconds), new JobWorkerOptions().DelayAfter(attempt, jitter));

    [Fact]
    public async Task A_conflict_calls_the_handler_again_within_one_attempt_and_follow_up_jobs_are_enqueued_once()
    {
        await using var app = await StartAsync(async (job, tx, _) =>
        {
            if (job.Payload is "first")
            {
                tx.Put(Own + "total", $"{await tx.GetStringAsync(Own + "total")}+job");
                tx.Enqueue(Emails, "next");
                await Db.TryAddAsync(Own + "total", "other", cancel: CancellationToken.None);
            }
        });
        await Db.EnqueueAsync(Emails, "first");
        await DrainedAsync();

        Assert.Equal([("first", 1), ("first", 1), ("next", 1)], app.Calls.Select(static job => (job.Payload, job.Attempt)));
        Assert.Equal("other+job", await Db.GetStringAsync(Own + "total"));
    }

    [Fact]
    public async Task Jobs_that_cannot_be_read_or_committed_become_dead_letters_and_other_records_stay()
    {
        await Db.CommitAsync(Enumerable.Range(0, 200).Aggregate(new AtomicBatch(), (batch, i) => batch.Put($"{Folder}waiting/0-{i}", "")));
        await Db.PutAsync($"{Folder}waiting/1000000000000-{new string('a', 24)}-000", "no JSON");
        await Db.EnqueueAsync(new JobQueue<int[]>(Emails.Name, Own), [1]);
        await Db.PutAsync(Own + "done/no counter", "text");
        await Db.CommitAsync(new AtomicBatch().Enqueue(Emails, "no counter").Enqueue(Emails, "good"));
        await using var app = await StartAsync(options: Retrying with { MaxAttempts = 1, Concurrency = 1 });
        await Shared.UntilAsync(Own + "done/good", static records => records.Count == 1, "the last job has run");

        var dead = await JobsAsync(JobState.Dead);
        Assert.Contains(dead, static job => job.Payload is "no JSON" && job.Error!.Contains("not in a format"));
        Assert.Contains(dead, static job => job.Payload is "[1]" && job.Error!.Contains("JsonException"));
        Assert.Contains(dead, static job => job.Payload is "\"no counter\"" && job.Error!.Contains("bad_request"));
        Assert.Equal(200, await Db.ScanAsync(Folder + "waiting/").CountAsync());
    }

    [Fact]
    public async Task Jobs_of_the_largest_size_are_claimed_in_batches_that_fit()
    {
        var payload = new string('x', (256 << 10) - 2);
        await Task.WhenAll(Enumerable.Range(0, 8).Select(_ => Db.EnqueueAsync(Emails, payload).AsTask()));
        await using var app = await StartAsync(static (_, _, _) => Task.CompletedTask);
        await app.CalledAsync(8);
        await DrainedAsync();
        Assert.Empty(app.Warnings);
    }

    [Fact]
    public async Task A_shutdown_lets_running_jobs_finish_and_claims_no_others()
    {
        var mayFinish = new TaskCompletionSource();
        await Db.CommitAsync(new AtomicBatch().Enqueue(Emails, "a").Enqueue(Emails, "b"));
        await using var app = await StartAsync((_, _, cancel) => mayFinish.Task.WaitAsync(cancel), Retrying with { Concurrency = 1 });
        await app.CalledAsync(1);

        var stopped = app.Host.StopAsync();
        mayFinish.SetResult();
        await stopped;
        Assert.Empty(await JobsAsync(JobState.Running));
        Assert.Equal(["b"], await PayloadsAsync(JobState.Waiting));
    }

    [Fact]
    public async Task A_job_that_outlasts_the_shutdown_returns_to_its_place_with_its_attempt_even_if_the_handler_ignores_its_token()
    {
        var mayFinish = new TaskCompletionSource();
        var token = CancellationToken.None;
        await Db.CommitAsync(new AtomicBatch().Enqueue(Emails, "a").Enqueue(Emails, "b"));
        var before = await JobsAsync(JobState.Waiting);
        var options = WorkerApp.Lasting with { Concurrency = 1, ShutdownTimeout = TimeSpan.Zero };
        var hasToken = new TaskCompletionSource();
        await using var app = await StartAsync(IgnoreAsync, options, new UnhurriedClock());
        await hasToken.Task;

        await app.Host.StopAsync();
        Assert.Equal(before, await JobsAsync(JobState.Waiting));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => Task.Delay(Timeout.Infinite, token));
        mayFinish.SetResult();

        Task IgnoreAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            token = cancel;
            hasToken.SetResult();
            return mayFinish.Task;
        }
    }

    [Fact]
    public void Bad_options_and_a_second_worker_for_a_queue_are_refused()
    {
        var flotilla = new ServiceCollection().AddFlotilla().WithWorker<string, Idle>("a");
        Assert.Throws<InvalidOperationException>(() => flotilla.WithWorker<string, Idle>("a"));
        Assert.Throws<ArgumentException>("name", () => flotilla.WithWorker<string, Idle>("a b"));
        var refusal = Assert.Throws<ArgumentException>("options", () => flotilla.WithWorker<string, Idle>("b", concurrency: 0));
        Assert.StartsWith("Concurrency must be from 1 to 10000, but is 0.", refusal.Message);
    }

    [Fact]
    public async Task A_handler_that_lacks_a_service_ends_the_start()
    {
        await using var app = Shared.App(flotilla => flotilla.WithPrefix(Own).WithWorker<string, Mailing>("a"));
        var workers = app.GetServices<IHostedService>().OfType<WorkerHost>().Single();
        var failure = await Assert.ThrowsAsync<InvalidOperationException>(() => workers.StartAsync(CancellationToken.None));
        Assert.Contains(nameof(HttpClient), failure.Message);
    }

    private sealed class Mailing(HttpClient http) : IJobHandler<string>
    {
        public Task HandleAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel) => http.GetAsync(job.Payload, cancel);
    }

    private sealed class Idle : IJobHandler<string>
    {
        public Task HandleAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel) => Task.CompletedTask;
    }
}
