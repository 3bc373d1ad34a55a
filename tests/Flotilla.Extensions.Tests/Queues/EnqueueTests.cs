using System.Text.Json;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests.Queues;

/// <summary>Enqueuing jobs, without workers.</summary>
public sealed class EnqueueTests(SharedCluster shared) : QueueTest(shared)
{
    [Fact]
    public async Task A_job_is_enqueued_only_if_its_batch_or_transaction_commits()
    {
        await Db.PutAsync(Own + "taken", "1");
        var failing = new AtomicBatch().Enqueue(Emails, "failed batch").CheckAbsent(Own + "taken");
        Assert.Equal(failing.Steps[1], (await Db.CommitAsync(failing)).FailedCheck);
        await Assert.ThrowsAsync<IOException>(() => Db.TransactAsync(tx =>
        {
            tx.Enqueue(Emails, "rolled back");
            throw new IOException();
        }));

        var runs = 0;
        await Db.TransactAsync(async tx =>
        {
            tx.Put(Own + "order", $"{await tx.GetStringAsync(Own + "order")}x");
            tx.Enqueue(Emails, $"run {++runs}");
            await Db.TryAddAsync(Own + "order", "a conflict");
        });
        Assert.Equal(["run 2"], await PayloadsAsync(JobState.Waiting));
    }

    [Fact]
    public async Task A_duplicate_id_skips_the_job_but_not_the_other_steps()
    {
        Assert.True(await Db.EnqueueAsync(Emails, "a", id: "1"));
        Assert.True(await Db.EnqueueAsync(Emails, "b", id: "2/{x}"));
        Assert.False(await Db.EnqueueAsync(Emails, "again", id: "1"));

        var result = await Db.CommitAsync(new AtomicBatch()
            .Enqueue(Emails, "again", id: "1").Enqueue(Emails, "c", id: "3").Increment(Own + "n", 5)
            .Enqueue(Emails, "again", id: "3").Enqueue(Emails, "again", id: "2/{x}").Put(Own + "order", "book"));
        Assert.Equal(["1", "3", "2/{x}"], result.DuplicateJobIds);
        Assert.Equal([5], result.Sums);
        var counter = (await Db.GetAsync(Own + "n"))!.Version;
        Assert.Equal([default, default, counter, default, default, (await Db.GetAsync(Own + "order"))!.Version], result.Versions);
        Assert.Equal(counter, result.Version);
        Assert.Equal(["a", "b", "c"], await PayloadsAsync(JobState.Waiting));
    }

    [Fact]
    public async Task Of_concurrent_jobs_with_one_id_exactly_one_is_enqueued_and_the_id_lasts_a_day_beyond_its_delay()
    {
        var calls = Enumerable.Range(0, 20).Select(i => Db.EnqueueAsync(Emails, $"{i}", TimeSpan.FromHours(3), id: "same").AsTask());
        Assert.Single(await Task.WhenAll(calls), static isEnqueued => isEnqueued);

        var job = Assert.Single(await JobsAsync(JobState.Delayed));
        var kept = (await Db.GetAsync(Folder + "id/same"))!.ExpiresAt!.Value - DateTimeOffset.FromUnixTimeMilliseconds(job.AtMs);
        Assert.Equal(24, Math.Round(kept.TotalHours));
    }

    [Fact]
    public async Task Jobs_of_one_client_are_stored_in_their_order()
    {
        var payloads = Enumerable.Range(0, 600).Select(static i => $"{i}").ToList();
        foreach (var chunk in payloads.Chunk(200))
        {
            await Db.CommitAsync(chunk.Aggregate(new AtomicBatch(), (batch, payload) => batch.Enqueue(Emails, payload)));
        }

        Assert.Equal(payloads, await PayloadsAsync(JobState.Waiting));
    }

    [Theory, InlineData(-48), InlineData(48)]
    public async Task A_delay_counts_from_the_time_of_the_shard_whatever_the_clock_of_the_enqueuer_shows(int hoursAhead)
    {
        var clock = new WrongClock(TimeSpan.FromHours(hoursAhead));
        using var enqueuer = SharedCluster.Connect($"{Shared.Cluster.ConnectionString},exactlyOnce=false", clock);
        await enqueuer.EnqueueAsync(Emails, "a", TimeSpan.FromHours(3));

        var due = DateTimeOffset.FromUnixTimeMilliseconds(Assert.Single(await JobsAsync(JobState.Delayed)).AtMs);
        Assert.Equal(3, Math.Round((due - DateTimeOffset.UtcNow).TotalHours));
    }

    [Fact]
    public async Task A_serialized_batch_keeps_its_jobs()
    {
        var json = JsonSerializer.Serialize(new AtomicBatch().Enqueue(Emails, "a", TimeSpan.FromHours(1), id: "7"));
        await Db.CommitAsync(JsonSerializer.Deserialize<AtomicBatch>(json)!);
        Assert.Equal("7", Assert.Single(await JobsAsync(JobState.Delayed)).Id);
    }

    [Fact]
    public void Bad_arguments_are_refused_before_anything_is_sent()
    {
        var batch = new AtomicBatch();
        Assert.Throws<ArgumentException>("name", static () => new JobQueue<string>("shop/emails"));
        Assert.Throws<ArgumentException>("name", static () => new JobQueue<string>(""));
        Assert.Throws<ArgumentException>("prefix", static () => new JobQueue<string>("emails", "{shop}/"));
        Assert.Throws<ArgumentException>("payload", () => batch.Enqueue(Emails, new string('x', 256 << 10)));
        Assert.Throws<ArgumentException>("id", () => batch.Enqueue(Emails, "a", id: ""));
        Assert.Throws<ArgumentException>("id", () => batch.Enqueue(Emails, "a", id: new string('x', 201)));
        Assert.Throws<ArgumentException>("delay", () => batch.Enqueue(Emails, "a", TimeSpan.MaxValue));
        Assert.Empty(batch.Steps);
    }

    [Fact]
    public async Task A_registered_queue_has_the_prefix_of_the_application_and_the_options_of_any_call()
    {
        var json = new JsonSerializerOptions { IncludeFields = true };
        await using var app = Shared.App(flotilla => flotilla
            .WithQueue<(int, int)>("pairs", json).WithQueue<(int, int)>("pairs")
            .WithQueue<string>("a").WithQueue<string>("b")
            .WithPrefix("shop"));

        var pairs = app.GetRequiredService<JobQueue<(int, int)>>();

        // Equal options share their type information, so it may name another instance in this process.
        Assert.Equal(("shop/", true), (pairs.Prefix, pairs.PayloadType.Options.IncludeFields));
        Assert.Equal("shop/", new JobQueue<string>("a", "shop").Prefix);
        Assert.Equal("b", app.GetRequiredKeyedService<JobQueue<string>>("b").Name);
        Assert.Contains("FromKeyedServices", Assert.Throws<InvalidOperationException>(app.GetRequiredService<JobQueue<string>>).Message);
    }

    private sealed class WrongClock(TimeSpan ahead) : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => base.GetUtcNow() + ahead;
    }
}
