using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.Metrics;
using Flotilla.Client;
using Flotilla.Extensions.Locks;
using Flotilla.Extensions.Tests.Queues;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests;

/// <summary>Spans and measurements. Listeners hear the whole process, so these tests run alone.</summary>
[CollectionDefinition(nameof(TelemetryTests), DisableParallelization = true)]
[Collection(nameof(TelemetryTests))]
public sealed class TelemetryTests : IDisposable
{
    private readonly string _own = SharedCluster.NewPrefix();
    private readonly ConcurrentQueue<Activity> _spans = [];
    private readonly ConcurrentQueue<string> _measurements = [];
    private readonly Notifier _measured = new();
    private readonly MeterListener _meters = new();
    private readonly ActivityListener _traces;
    private readonly SharedCluster _shared;

    public TelemetryTests(SharedCluster shared)
    {
        _shared = shared;
        _traces = new ActivityListener
        {
            ShouldListenTo = static source => source.Name == FlotillaDatabase.TelemetryName,
            Sample = static (ref _) => ActivitySamplingResult.AllData,
            ActivityStopped = _spans.Enqueue,
        };
        ActivitySource.AddActivityListener(_traces);
        _meters.InstrumentPublished = static (instrument, listener) =>
        {
            if (instrument.Meter.Name == FlotillaDatabase.TelemetryName)
            {
                listener.EnableMeasurementEvents(instrument);
            }
        };
        _meters.SetMeasurementEventCallback<double>((instrument, _, tags, _) => Note(instrument, tags));
        _meters.SetMeasurementEventCallback<long>((instrument, _, tags, _) => Note(instrument, tags));
        _meters.Start();
    }

    public void Dispose()
    {
        _meters.Dispose();
        _traces.Dispose();
    }

    [Fact]
    public async Task A_transaction_has_a_span_in_which_a_lost_commit_differs_from_the_last()
    {
        using var other = SharedCluster.Connect(_shared.Cluster.ConnectionString);
        await _shared.Database.TransactAsync(async tx =>
        {
            tx.Put(_own, $"{await tx.GetStringAsync(_own)}x");
            await other.TryAddAsync(_own, "first");
        });

        var transaction = Assert.Single(_spans, static span => span.DisplayName == "TRANSACTION");
        var commits = _spans.Where(span => span.Parent == transaction && span.DisplayName == "COMMIT");
        Assert.Equal(["version_mismatch", null], commits.Select(static span => span.GetTagItem("db.response.status_code")));
        Assert.Equal(1, transaction.GetTagItem("flotilla.transaction.conflicts"));

        await Assert.ThrowsAsync<FlotillaException>(() => _shared.Database.TransactAsync(tx =>
        {
            tx.CheckAbsent(_own);
            return Task.CompletedTask;
        }));
        Assert.Equal(["conflicts", "duration", "duration version_mismatch"], Measured("flotilla.transaction."));
    }

    [Fact]
    public async Task Each_cache_counts_its_hits_and_misses()
    {
        await using var app = _shared.App(
            flotilla => flotilla.WithPrefix(_own).WithHybridCache().WithDistributedCache().WithOutputCache());
        var (plain, pages) = (app.GetRequiredService<IDistributedCache>(), app.GetRequiredService<IOutputCacheStore>());
        for (var round = 0; round < 2; round++)
        {
            await app.GetRequiredService<HybridCache>().GetOrCreateAsync("a", static _ => ValueTask.FromResult(1));
            await plain.GetAsync("a");
            await plain.SetAsync("a", [1]);
            await pages.GetAsync("a", default);
            await pages.SetAsync("a", [1], null, TimeSpan.FromHours(1), default);
        }

        Assert.Equal(
            ["hybrid/ miss", "cache/ miss", "output/ miss", "hybrid/ hit", "cache/ hit", "output/ hit"],
            Measured($"flotilla.cache.reads {_own}"));
    }

    [Fact]
    public async Task An_outage_counts_once_and_so_does_each_call_that_it_skips()
    {
        var database = new OwnDatabase(_shared.Database) { Refusal = static _ => "no_quorum" };
        await using var app = new ServiceCollection().AddSingleton<IFlotillaDatabase>(database)
            .AddFlotilla().WithOutputCache(_own).Services.BuildServiceProvider();
        for (var read = 0; read < 3; read++)
        {
            await app.GetRequiredService<IOutputCacheStore>().GetAsync("a", default);
        }

        database.Refusal = static _ => null;
        Assert.Equal((1, 2), (Measured($"flotilla.cache.outages {_own}").Count, Measured($"flotilla.cache.skipped {_own}").Count));
    }

    [Fact]
    public async Task Locks_show_their_waits_and_losses()
    {
        var (clock, lease) = (new ManualClock(), TimeSpan.FromHours(1));
        using var locks = new FlotillaLocks(_shared.Database, new FlotillaLockOptions { Prefix = _own, Lease = lease }, null, clock);
        await (await locks.AcquireAsync("a")).DisposeAsync();
        await using var lost = await locks.AcquireAsync("a");
        Assert.Null(await locks.TryAcquireAsync("a"));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => locks.AcquireAsync("a", cancel: new CancellationToken(true)));
        Assert.Equal(["lock acquired", "lock acquired", "lock timeout", "lock cancelled"], Measured("flotilla.lock.wait.duration "));
        Assert.Equal(4, _spans.Count(static span => span.DisplayName == "LOCK"));
        Assert.Empty(Measured("flotilla.lock.losses"));

        clock.Advance(lease);
        await _measured.UntilAsync(() => Measured("flotilla.lock.losses").Count == 1, "the loss is counted");
    }

    [Fact]
    public async Task A_job_continues_the_trace_of_its_enqueuer_and_its_queue_reports_depth_age_and_failures()
    {
        var queue = new JobQueue<string>(WorkerApp.Queue, _own);
        using var request = new Activity("request").Start();
        await _shared.Database.EnqueueAsync(queue, "fails", id: "7");
        await _shared.Database.EnqueueAsync(queue, "later", TimeSpan.FromDays(1));
        request.Stop();

        var options = WorkerApp.Lasting with { MaxAttempts = 2, RetryDelay = TimeSpan.Zero };
        var app = new WorkerApp(_shared.Cluster.ConnectionString, _own, static (_, _, _) => throw new IOException(), options);
        await using (await app.StartAsync())
        {
            await _measured.UntilAsync(() => Measured("flotilla.job.failures ").Count == 2, "both attempts have failed");
            await Eventually.IsTrueAsync(() => Task.FromResult(Observe("flotilla.queue.age ").Count > 0), "the queue is reported");
            Assert.Equal(["emails waiting", "emails delayed", "emails running", "emails dead"], Measured("flotilla.queue.depth ").Take(4));
        }

        Assert.Equal(["dead System.IO.IOException", "retried System.IO.IOException"], Measured("flotilla.job.failures emails ").Order());
        Assert.Equal(["dead", "retried"], Measured("flotilla.job.duration emails ").Order());
        var attempts = _spans.Where(static span => span.DisplayName == "process emails").ToList();
        Assert.Equal([request.Id, request.Id], attempts.Select(static span => span.ParentId));
        Assert.All(attempts, static span => Assert.Equal(ActivityStatusCode.Error, span.Status));
        Assert.All(attempts, static span => Assert.Equal("7", span.GetTagItem("messaging.message.id")));
    }

    private List<string> Observe(string start)
    {
        _meters.RecordObservableInstruments();
        return Measured(start);
    }

    /// <summary>The rest of each measurement that begins so.</summary>
    private List<string> Measured(string start) =>
        [.. _measurements.Where(one => one.StartsWith(start, StringComparison.Ordinal)).Select(one => one[start.Length..])];

    private void Note(Instrument instrument, ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        _measurements.Enqueue(string.Join(' ', tags.ToArray().Select(static tag => tag.Value).Prepend(instrument.Name)));
        _measured.Notify();
    }
}
