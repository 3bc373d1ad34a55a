using System.Text.Json.Nodes;
using Flotilla.Client;
using Flotilla.Contracts.Http;

namespace Flotilla.Extensions.Tests.Queues;

/// <summary>The routes under <c>/queues</c>, through the client.</summary>
public sealed class QueueAdministrationTests(SharedCluster shared) : QueueTest(shared)
{
    [Fact]
    public async Task The_queues_of_an_application_are_listed_in_pages_without_other_records()
    {
        var names = Enumerable.Range(100, 130).Select(static i => $"q{i}").ToList();
        var batch = names.Aggregate(new AtomicBatch(), (batch, name) => batch.Enqueue(new JobQueue<int>(name, Own), 1));
        await Db.CommitAsync(batch.Put(Own + "queue/{no queue}/a", "").Put(Own + "queue/{q", "").Put(Own + "queue/other", ""));

        var first = (await Db.Client.QueuesAsync(Own)).Document!;
        var second = (await Db.Client.QueuesAsync(Own, cursor: first.Cursor)).Document!;
        Assert.Null(second.Cursor);
        Assert.Equal(names, first.Queues.Concat(second.Queues).Select(static queue => queue.Name));
        Assert.All(second.Queues, static queue => Assert.Equal((1, 0, true), (queue.Waiting, queue.Dead, queue.Counted)));
    }

    [Fact]
    public async Task A_long_queue_is_counted_and_purged_page_by_page_and_other_states_stay()
    {
        await EnqueueAsync(2500, TimeSpan.FromDays(1));
        Assert.Equal((0, 2500, 0), await DepthAndAgeAsync());
        await EnqueueAsync(1200, TimeSpan.Zero);
        Assert.Equal(1200, (await DepthAndAgeAsync()).Waiting);

        Assert.Equal(1200, await ChangeAllAsync(cursor => Db.Client.PurgeJobsAsync(In(JobState.Waiting), cursor)));
        Assert.Equal(1, await ChangeAllAsync(cursor => Db.Client.PurgeJobsAsync(In(JobState.Delayed) with { Id = "2499" }, cursor)));
        Assert.Equal(2499, await ChangeAllAsync(cursor => Db.Client.PurgeJobsAsync(In(JobState.Delayed), cursor)));
        Assert.Equal((0, 0, 0), await DepthAndAgeAsync());
    }

    [Fact]
    public async Task Two_operators_who_retry_together_enqueue_each_dead_job_once()
    {
        await EnqueueAsync(250, TimeSpan.Zero);
        await using (await StartAsync(static (_, _, _) => throw new IOException("down"), WorkerApp.Lasting with { MaxAttempts = 1 }))
        {
            await UntilAsync(JobState.Dead, 250);
        }

        var retried = await Task.WhenAll(
            ChangeAllAsync(cursor => Db.Client.RetryJobsAsync(In(JobState.Dead), cursor)),
            ChangeAllAsync(cursor => Db.Client.RetryJobsAsync(In(JobState.Dead), cursor)));
        Assert.Equal(250, retried.Sum());
        var waiting = await JobsAsync(JobState.Waiting);
        Assert.Equal(250, waiting.Count(static job => job is { Attempts: 0, Error: null }));
    }

    [Fact]
    public async Task A_retry_leaves_out_the_jobs_that_fail_again_while_it_runs()
    {
        await EnqueueAsync(150, TimeSpan.Zero);
        var once = WorkerApp.Lasting with { MaxAttempts = 1 };
        await using var app = await StartAsync(static (_, _, _) => throw new IOException("down"), once);
        await UntilAsync(JobState.Dead, 150);

        var retried = await ChangeAllAsync(async cursor =>
        {
            var page = await Db.Client.RetryJobsAsync(In(JobState.Dead), cursor);
            await UntilAsync(JobState.Dead, 150);
            return page;
        });
        Assert.Equal(150, retried);
        Assert.All(app.Calls.CountBy(static job => job.Id), static calls => Assert.Equal(2, calls.Value));
    }

    [Theory, InlineData(JobState.Waiting, 0), InlineData(JobState.Delayed, 1)]
    public async Task A_purge_leaves_out_the_jobs_that_arrive_while_it_runs(JobState state, int delayDays)
    {
        await EnqueueAsync(600, TimeSpan.FromDays(delayDays));
        var first = (await Db.Client.PurgeJobsAsync(In(state))).Document!;
        await Db.EnqueueAsync(Emails, "new", TimeSpan.FromDays(delayDays));

        Assert.Equal(600, first.Jobs + await ChangeAllAsync(cursor => Db.Client.PurgeJobsAsync(In(state), cursor ?? first.Cursor)));
        Assert.Equal(["new"], await PayloadsAsync(state));
    }

    [Fact]
    public async Task A_first_request_that_is_repeated_selects_no_newer_jobs()
    {
        await Db.EnqueueAsync(Emails, "old");
        using var http = new HttpClient { BaseAddress = new Uri($"http://{Shared.Cluster.Nodes[0].Address}") };
        var start = JsonNode.Parse(await http.GetStringAsync($"/queues/time?prefix={Own}&name={Emails.Name}"))!["cursor"]!.ToString();
        Assert.Equal(1, (await Db.Client.PurgeJobsAsync(In(JobState.Waiting), start)).Document!.Jobs);
        await Db.EnqueueAsync(Emails, "new");
        Assert.Equal(0, (await Db.Client.PurgeJobsAsync(In(JobState.Waiting), start)).Document!.Jobs);
    }

    [Fact]
    public async Task The_search_finds_prefixes_with_several_segments_behind_many_other_keys()
    {
        string[] prefixes = [Own + "team/a-", Own + "team/shop/", Own + "team/shop/queue/eu:", Own + "team/z/"];
        foreach (var prefix in prefixes)
        {
            var others = Enumerable.Range(0, 900).Aggregate(new AtomicBatch(), (batch, i) => batch.Put($"{prefix}{i}{{a}}", ""));
            await Db.CommitAsync(others.Enqueue(new JobQueue<int>("emails", prefix), 1));
        }

        Assert.Equal(prefixes, (await Db.Client.QueuePrefixesAsync(Own)).Document!.Prefixes);
    }

    [Fact]
    public async Task A_purge_spares_a_valid_lease_and_finds_dead_jobs_from_before_the_clock_was_set_back()
    {
        const string Past = "1000000000000";
        const string Future = "9000000000000";
        foreach (var start in new[] { $"running/{Past}", $"running/{Future}", $"dead/{Past}", $"dead/{Future}" })
        {
            await Db.PutAsync($"{Folder}{start}-{new string('a', 24)}-001", "{}");
        }

        Assert.Equal(1, await ChangeAllAsync(cursor => Db.Client.PurgeJobsAsync(In(JobState.Running), cursor)));
        Assert.Equal(2, await ChangeAllAsync(cursor => Db.Client.PurgeJobsAsync(In(JobState.Dead), cursor)));
        Assert.Equal(Future, $"{Assert.Single(await JobsAsync(JobState.Running)).AtMs}");
    }

    [Theory]
    [InlineData("GET /queues/jobs", "A queue's name has")]
    [InlineData("GET /queues/jobs?name=a&state=done", "must be waiting, delayed")]
    [InlineData("GET /queues/jobs?name=a&limit=0", "must be a number")]
    [InlineData("GET /queues?cursor=7", "earlier response")]
    [InlineData("GET /queues?prefix=%7B", "brace")]
    [InlineData("GET /queues?prefix=%ff", "UTF-8")]
    [InlineData("POST /queues/retry?name=a&state=delayed", "not supported here")]
    [InlineData("POST /queues/purge?name=a&id=", "must not be empty")]
    public async Task A_bad_request_is_explained(string request, string explanation)
    {
        using var http = new HttpClient { BaseAddress = new Uri($"http://{Shared.Cluster.Nodes[0].Address}") };
        using var message = new HttpRequestMessage(new HttpMethod(request.Split(' ')[0]), request.Split(' ')[1]);
        using var response = await http.SendAsync(message);
        Assert.Equal(400, (int)response.StatusCode);
        Assert.Contains(explanation, JsonNode.Parse(await response.Content.ReadAsStringAsync())!["detail"]!.ToString());
    }

    private static async Task<int> ChangeAllAsync(Func<string?, ValueTask<DocumentResult<JobChangeDocument>>> change)
    {
        var page = (await change(null)).Document!;
        var jobs = page.Jobs;
        while (page.Cursor is not null)
        {
            page = (await change(page.Cursor)).Document!;
            jobs += page.Jobs;
        }

        return jobs;
    }

    private async Task EnqueueAsync(int jobs, TimeSpan delay)
    {
        foreach (var chunk in Enumerable.Range(0, jobs).Chunk(300))
        {
            await Db.CommitAsync(chunk.Aggregate(
                new AtomicBatch(), (batch, i) => batch.Enqueue(Emails, "a", delay, id: delay > TimeSpan.Zero ? $"{i}" : null)));
        }
    }

    private async Task<(long Waiting, long Delayed, long AgeMs)> DepthAndAgeAsync()
    {
        while (true)
        {
            // Each request waits for the node's count.
            if ((await Db.Client.QueuesAsync(Own, Emails.Name)).Document!.Queues is [{ Counted: true } queue])
            {
                return (queue.Waiting, queue.Delayed, queue.AgeMs);
            }
        }
    }
}
