using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Flotilla.Extensions.Tests.Queues;

/// <summary>Queues under quotas.</summary>
[Slow]
public sealed class QueueQuotaTests(SharedCluster shared) : QueueTest(shared)
{
    [Fact]
    public async Task Competing_workers_drain_a_queue_that_is_far_over_its_quota_and_failures_still_end()
    {
        var payloads = Enumerable.Range(0, 300).Select(static i => i < 5 ? "bad" : $"{i}");
        await Db.CommitAsync(payloads.Aggregate(new AtomicBatch(), (batch, payload) => batch.Enqueue(Emails, payload)));
        await FillQuotaAsync(Folder);

        var options = WorkerApp.Lasting with { MaxAttempts = 2, RetryDelay = TimeSpan.Zero };
        await using var first = await StartAsync(CountAsync, options);
        await using var second = await StartAsync(CountAsync, options);
        await Shared.UntilAsync(Own + "done/", static records => records.Count == 295, "all good jobs have run");
        await UntilAsync(JobState.Dead, 5);
        Assert.DoesNotContain(first.Warnings.Concat(second.Warnings), static id => id is not (52 or 53));

        Task CountAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            tx.Increment($"{Own}done/{job.Payload}");
            return job.Payload is "bad" ? throw new IOException("bad") : Task.CompletedTask;
        }
    }

    [Fact]
    public async Task A_job_whose_writes_exceed_a_quota_waits_for_space_without_running_again()
    {
        await Db.PutAsync(Own + "{full}/filler", "x");
        await FillQuotaAsync(Own + "{full}/");
        await Db.EnqueueAsync(Emails, "a");
        await using var app = await StartAsync((_, tx, _) =>
        {
            tx.Put(Own + "{full}/receipt", "sent");
            return Task.CompletedTask;
        });
        await app.LoggedAsync(60);

        await SetQuotaAsync(Own + "{full}/", maxBytes: 1 << 20);
        await DrainedAsync();
        Assert.Single(app.Calls);
        Assert.Equal("sent", await Db.GetStringAsync(Own + "{full}/receipt"));
    }

    [Fact]
    public async Task A_job_whose_follow_up_jobs_never_fit_fails_its_attempt_so_that_the_jobs_behind_it_run()
    {
        var clock = new ManualClock(Pauses.Slept);
        await Db.CommitAsync(new AtomicBatch().Enqueue(Emails, "parent").Enqueue(Emails, "other"));
        await FillQuotaAsync(Folder);
        await using var app = await StartAsync(FanOutAsync, WorkerApp.Lasting with { Concurrency = 1 }, clock);
        await app.LoggedAsync(60);

        clock.Advance(Db.Client.Options.Timeout);
        await app.CalledAsync(2);
        Assert.Equal(["parent"], await PayloadsAsync(JobState.Delayed));

        Task FanOutAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            for (var i = 0; i < 2 && job.Payload is "parent"; i++)
            {
                tx.Enqueue(Emails, "child");
            }

            return Task.CompletedTask;
        }
    }

    [Fact]
    public async Task Workers_refuse_to_start_under_a_quota_that_evicts_until_the_queue_has_its_own()
    {
        await SetQuotaAsync(Own, maxBytes: 1 << 20, evict: true);
        await using var refused = new WorkerApp(Shared.Cluster.ConnectionString, Own);
        var failure = await Assert.ThrowsAsync<InvalidOperationException>(refused.StartAsync);
        Assert.Contains($"flotilla quota set {Own}queue/ ", failure.Message);
        Assert.True((await Db.Client.QueuesAsync(Own, Emails.Name)).Document!.Queues[0].Evictable);

        await SetQuotaAsync(Folder, maxBytes: 1 << 20);
        await using var app = await StartAsync();
        await Db.EnqueueAsync(Emails, "a");
        await DrainedAsync();
    }

    [Fact]
    public async Task A_running_worker_reports_a_quota_that_begins_to_evict()
    {
        var clock = new ManualClock();
        await using var app = await StartAsync(time: clock);
        await SetQuotaAsync(Own, maxBytes: 1 << 20, evict: true);
        await clock.PassAsync(TimeSpan.FromSeconds(30));
        await app.LoggedAsync(62);

        var health = await app.Host.Services.GetRequiredService<HealthCheckService>().CheckHealthAsync();
        Assert.Equal(HealthStatus.Degraded, health.Status);
        Assert.Contains("could delete its jobs", health.Entries["flotilla"].Description);
    }

    // A new quota is enforced once the shard has counted its records.
    private async Task FillQuotaAsync(string prefix)
    {
        await SetQuotaAsync(prefix, maxBytes: 1);
        await Eventually.IsTrueAsync(
            async () => (await Db.Client.QuotasAsync()).Document!.Quotas.Any(quota => quota.Prefix == prefix && quota.Counted),
            "the quota is counted");
    }
}
