using System.Text;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;

namespace Flotilla.Cli.Tests.Backups;

/// <summary><c>restore --force</c> over queues that workers have worked on since the backup. The tests play the workers.</summary>
public sealed class Restoring_queues : IAsyncLifetime
{
    private static readonly QueueKeys Orders = new("shop/", "orders");
    private static readonly QueueKeys Emails = new("shop/", "emails");
    private static readonly QueueKeys OfOtherApplication = new("mail/", "outbox");

    private readonly string _file = Path.Combine(Terminal.TempDir(), "b");
    private NodeProxy _server = null!;
    private FlotillaDatabase _database = null!;
    private int _jobs;

    private static CancellationToken Stop => TestContext.Current.CancellationToken;

    public async ValueTask InitializeAsync()
    {
        _server = await NodeProxy.StartAsync(shards: 2);
        _database = FlotillaDatabase.Connect(_server.Address.ToString(), _server.Clock);
    }

    public ValueTask DisposeAsync()
    {
        _database.Dispose();
        return _server.DisposeAsync();
    }

    [Theory]
    [InlineData("shop/", "orders", ""), InlineData("shop/", "emails", ""), InlineData("mail/", "outbox", "")]
    [InlineData("shop/", "emails", "--prefix shop/"), InlineData("shop/", "emails", "--database 0")]
    [InlineData("shop/", "orders", "--prefix shop/queue/{orders}/waiting/")]
    public async Task A_job_that_runs_again_can_enqueue_its_follow_up_job_again(string prefix, string name, string selection)
    {
        var queue = new QueueKeys(prefix, name);
        await CompleteAsync(Enqueue(queue, "earlier", id: "earlier"));
        var charge = Enqueue(Orders, "charge");
        await RunAsync($"backup {_file}");
        await CompleteAsync(charge);
        await CompleteAsync(Enqueue(queue, "confirm", id: "confirm-17"));

        Assert.Contains("enqueued again: 1\n", await RestoreAsync(selection), StringComparison.Ordinal);
        var jobs = new JobQueue<string>(name, prefix);
        Assert.True(await _database.EnqueueAsync(jobs, "confirm", id: "confirm-17", cancel: Stop));
        Assert.False(await _database.EnqueueAsync(jobs, "earlier", id: "earlier", cancel: Stop));
    }

    [Theory]
    [InlineData(JobState.Waiting), InlineData(JobState.Delayed), InlineData(JobState.Running)]
    public async Task Follow_up_jobs_become_dead_letters_and_the_newer_jobs_of_the_application_are_kept(JobState state)
    {
        var longAgo = Enqueue(Orders, "tick 1");
        await CompleteAsync(longAgo);
        var tick = Enqueue(Orders, "tick 2", origin: longAgo);
        await RunAsync($"backup {_file}");
        await CompleteAsync(tick);
        Enqueue(Orders, "tick 3", state, origin: longAgo);
        Enqueue(Emails, "report", state, id: "report", origin: longAgo);
        Enqueue(OfOtherApplication, "letter", state, origin: longAgo);
        var order = Enqueue(Orders, "new order", JobState.Delayed, id: "new");
        Enqueue(Emails, "new receipt", origin: order);

        var said = await RestoreAsync();
        Assert.Matches(@"shop/queue/\{orders}/ has changed.*\n  newer jobs kept: 1\n  newer follow-up jobs made dead.*: 1\n", said);
        Assert.Equal(
            ["dead letter", "dead report", "dead tick 3", "delayed new order", "id new", "waiting new receipt", "waiting tick 2"],
            await ContentAsync());
    }

    [Fact]
    public async Task The_next_run_of_a_recurring_job_without_an_origin_becomes_a_dead_letter()
    {
        var tick = Enqueue(Orders, "tick");
        Enqueue(Orders, "still waiting", JobState.Delayed);
        await RunAsync($"backup {_file}");
        await CompleteAsync(tick);
        Enqueue(Orders, "tick", JobState.Delayed, id: "second");
        Enqueue(Orders, "still waiting");

        // A repeated restore changes nothing more.
        Assert.Matches("newer follow-up jobs made dead letters.*: 1\n", await RestoreAsync());
        await RestoreAsync();
        Assert.Equal(["dead tick", "delayed still waiting", "waiting still waiting", "waiting tick"], await ContentAsync());
    }

    [Fact]
    public async Task A_follow_up_job_is_kept_if_it_may_descend_from_a_job_that_is_not_selected()
    {
        var first = Enqueue(Orders, "first");
        await CompleteAsync(first);
        Enqueue(Orders, "selected", origin: first);
        var other = Enqueue(OfOtherApplication, "not selected", origin: first);
        await RunAsync($"backup {_file}");
        await CompleteAsync(other);
        Enqueue(Orders, "follow-up", origin: first);

        await RestoreAsync("--prefix shop/");
        Assert.Equal(["waiting follow-up", "waiting selected"], await ContentAsync());
    }

    [Fact]
    public async Task Newer_ids_remain_if_no_job_runs_again_and_outside_the_selection()
    {
        var charge = Enqueue(Orders, "charge");
        await RunAsync($"backup {_file}");
        await CompleteAsync(Enqueue(OfOtherApplication, "webhook", id: "webhook"));
        await RestoreAsync();
        await CompleteAsync(charge);
        await RestoreAsync("--prefix shop/");
        await RestoreAsync("--prefix shop/ --as-prefix copy/");
        Assert.Equal(["id webhook", "waiting charge", "waiting charge"], await ContentAsync());
    }

    [Fact]
    public async Task An_interrupted_restore_can_be_repeated()
    {
        var charge = Enqueue(Orders, "charge");
        await RunAsync($"backup {_file}");
        await CompleteAsync(charge);
        Enqueue(Orders, "confirm", id: "confirm", origin: charge);
        Enqueue(Orders, "new order", id: "new");

        _server.Script = static seen => seen.Key == Orders.KeyOfId("confirm") ? new Twist.Refuse(403, "forbidden") : null;
        var refused = await Terminal.RunAsync(["restore", _file, "--force"], _server.Env);
        Assert.Contains("refused to roll back the job queues", refused.Err, StringComparison.Ordinal);
        _server.Script = static _ => null;
        await RestoreAsync();
        Assert.Equal(["dead confirm", "id new", "waiting charge", "waiting new order"], await ContentAsync());
    }

    [Fact, Slow]
    public async Task Follow_up_jobs_that_are_too_large_for_one_batch_are_set_aside()
    {
        var fanOut = Enqueue(Orders, "fan out");
        await RunAsync($"backup {_file}");
        await CompleteAsync(fanOut);
        for (var i = 0; i < 70; i++)
        {
            Enqueue(Orders, new string('x', 250_000), origin: fanOut);
        }

        Assert.Matches("made dead letters.*: 70\n", await RestoreAsync());
    }

    private Job Enqueue(QueueKeys queue, string payload, JobState state = JobState.Waiting, string? id = null, Job? origin = null)
    {
        _jobs++;
        var key = new JobKey(state, AtMs: 1_700_000_000_000, $"{_jobs:x24}", Attempts: 0);
        var record = new JobRecord(key.AtMs, Encoding.UTF8.GetBytes($"\"{payload}\"")) { Id = id, Origin = origin?.Key.Serial };
        _server.Set(queue.KeyOf(key), record.Encode());
        if (id is not null)
        {
            _server.Set(queue.KeyOfId(id), []);
        }

        return new Job(queue, key);
    }

    private async Task CompleteAsync(Job job) => await _database.DeleteAsync(job.Queue.KeyOf(job.Key), cancel: Stop);

    /// <summary>The state and payload of each job of all queues, and each ID, in alphabetical order.</summary>
    private async Task<List<string>> ContentAsync()
    {
        var content = new List<string>();
        await foreach (var record in _database.ScanAsync("", cancel: Stop))
        {
            var parts = record.Key.ToString().Split('/');
            var payload = JobRecord.Decode(record.Value.Memory) is { } job ? Encoding.UTF8.GetString(job.Payload.Span).Trim('"') : null;
            content.Add($"{parts[^2]} {payload ?? parts[^1]}");
        }

        return [.. content.Order(StringComparer.Ordinal)];
    }

    private Task<string> RestoreAsync(string selection = "") => RunAsync($"restore {_file} --force {selection}".TrimEnd());

    private async Task<string> RunAsync(string line)
    {
        var result = await Terminal.RunAsync(Terminal.Words(line), _server.Env);
        Assert.True(result.Exit == 0, result.Err);
        return result.Err;
    }

    private sealed record Job(QueueKeys Queue, JobKey Key);
}
