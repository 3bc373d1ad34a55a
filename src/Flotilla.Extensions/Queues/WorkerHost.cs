using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Contracts.Queues;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Queues;

/// <summary>What <c>WithWorker</c> has registered for one queue.</summary>
internal sealed record WorkerSetup(string Queue, JobWorkerOptions Options, Type Handler, Func<IServiceProvider, JobCall> CallOf);

/// <summary>The hosted service that starts and stops all workers of a process. They share one watch.</summary>
internal sealed class WorkerHost : IHostedLifecycleService, IDisposable, IAsyncDisposable
{
    private static readonly TimeSpan QuotaCheckPause = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan QuotaCheckInterval = TimeSpan.FromSeconds(30);

    private readonly IServiceProvider _services;
    private readonly FlotillaDatabase _database;
    private readonly IHostApplicationLifetime? _lifetime;
    private readonly ILogger _logger;
    private readonly string _queuesPrefix;
    private readonly Dictionary<string, Worker> _workers = new(StringComparer.Ordinal);
    private readonly EndlessWatch _watch;
    private readonly CancellationTokenSource _stop = new();
    private readonly CancellationTokenSource _abort = new();
    private QueueGauges? _gauges;
    private Task _running = Task.CompletedTask;
    private volatile string? _quotaProblem;

    public WorkerHost(IServiceProvider services, Registration registration, IEnumerable<WorkerSetup> setups)
    {
        _services = services;
        _lifetime = services.GetService<IHostApplicationLifetime>();

        // A worker needs more than the interface offers, so it bypasses a wrapper or a fake.
        _database = services.GetRequiredService<IFlotillaDatabase>() as FlotillaDatabase ?? services.GetRequiredService<FlotillaDatabase>();
        _logger = services.GetRequiredService<ILoggerFactory>().CreateLogger("Flotilla.Extensions.Queues");
        _queuesPrefix = QueueKeys.RootOf(registration.Prefix);
        var suspects = new SuspectTurn();
        foreach (var (queue, options, _, callOf) in setups)
        {
            var store = new JobStore(_database, new QueueKeys(registration.Prefix, queue));
            var worker = new Worker(store, options, callOf(services), suspects, new WorkerLog(_logger, store.Keys, store.Time));
            _workers.Add(queue, worker);
            registration.Problems.Enqueue(() => worker.Problem);
        }

        _watch = new EndlessWatch(_database, _queuesPrefix, NoteChange, NoteMissedChanges, () => _logger);
        registration.Watches.Enqueue(_watch);
        registration.Problems.Enqueue(() => _quotaProblem);
    }

    /// <inheritdoc/>
    public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    /// <summary>
    /// Checks the workers, which begin to claim jobs once the whole application has started. If the cluster is down, the application still
    /// starts, and the workers follow when it is back.
    /// </summary>
    /// <exception cref="InvalidOperationException">A quota could evict jobs, or a handler needs a service that is missing.</exception>
    public async Task StartAsync(CancellationToken cancellationToken)
    {
        // Create each handler once. Otherwise a missing dependency would be noticed only when jobs fail.
        await using (var scope = _services.CreateAsyncScope())
        {
            foreach (var setup in _services.GetServices<WorkerSetup>())
            {
                scope.ServiceProvider.GetRequiredService(setup.Handler);
            }
        }

        var (_, quotas, _) = await _database.Client.QuotasAsync(cancellationToken);
        if (quotas is not null && EvictionRefusal(quotas) is { } refusal)
        {
            throw new InvalidOperationException($"The workers cannot start: {refusal}");
        }

        using (ExecutionContext.SuppressFlow())
        {
            _running = Task.Run(() => RunAsync(hasCheckedQuotas: quotas is not null), CancellationToken.None);
        }
    }

    /// <inheritdoc/>
    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    /// <summary>Stops claiming jobs, without waiting for the other services to stop.</summary>
    public Task StoppingAsync(CancellationToken cancellationToken) => _stop.CancelAsync();

    /// <summary>Waits for the running jobs, and returns those that take too long to their queues.</summary>
    public async Task StopAsync(CancellationToken cancellationToken)
    {
        await _stop.CancelAsync();
        await using var timeout = cancellationToken.Register(() => _ = _abort.CancelAsync());
        await _running;
    }

    /// <inheritdoc/>
    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    /// <summary>Returns the running jobs to their queues, if the host is disposed of without having been stopped.</summary>
    public async ValueTask DisposeAsync()
    {
        // The container disposes of the client next, so the jobs must be returned before this method ends.
        await StopAsync(new CancellationToken(canceled: true));
        Dispose();
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _ = _stop.CancelAsync();
        _ = _abort.CancelAsync();
        _watch.Dispose();
        _gauges?.Dispose();
        foreach (var worker in _workers.Values)
        {
            worker.Dispose();
        }
    }

    private string? EvictionRefusal(QuotasDocument document)
    {
        var quotas = document.Quotas.Select(static quota => (quota.Prefix, quota.Evict)).ToList();
        return _workers.Values.Select(static worker => worker.Keys).FirstOrDefault(queue => queue.IsEvictable(quotas))?.EvictionWarning;
    }

    private async Task RunAsync(bool hasCheckedQuotas)
    {
        if (await WaitForApplicationAsync() && (hasCheckedQuotas || await WaitForSafeQuotasAsync()))
        {
            _watch.Start();
            using var gauges = new QueueGauges(_database.Client, [.. _workers.Values.Select(static worker => worker.Keys)]);
            _gauges = gauges;
            await Task.WhenAll(_workers.Values.Select(RunWorkerAsync).Append(MonitorQuotasAsync()));
            _watch.Dispose();
        }
    }

    // Other hosted services may still prepare what the handlers need, or may fail. Returns false if the application stops first.
    private async Task<bool> WaitForApplicationAsync()
    {
        if (_lifetime is null)
        {
            return true; // Without a host, the caller of StartAsync decides when the application has started.
        }

        using var startedOrStopped = CancellationTokenSource.CreateLinkedTokenSource(_lifetime.ApplicationStarted, _stop.Token);
        await Task.Delay(Timeout.InfiniteTimeSpan, _database.Clock(), startedOrStopped.Token)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ForceYielding);
        return !_stop.IsCancellationRequested && !_lifetime.ApplicationStopping.IsCancellationRequested;
    }

    private async Task RunWorkerAsync(Worker worker)
    {
        using var abort = new TimeLimit(Timeout.InfiniteTimeSpan, _database.Clock(), _abort.Token);
        await using var shutdown = _stop.Token.Register(() => abort.Restart(worker.Options.ShutdownTimeout));
        WorkerLog.LogStarted(_logger, worker.Keys.Name, worker.Keys.Folder, worker.Options.Concurrency);
        await worker.RunAsync(_stop.Token, abort.Token);
    }

    // Reports a quota that could evict jobs and was set after the start. The workers keep running, because stopping them would only
    // leave more jobs waiting to be evicted.
    private async Task MonitorQuotasAsync()
    {
        try
        {
            while (true)
            {
                await Task.Delay(QuotaCheckInterval, _database.Clock(), _stop.Token);
                if ((await _database.Client.QuotasAsync(_stop.Token)).Document is { } quotas)
                {
                    var earlier = _quotaProblem;
                    _quotaProblem = EvictionRefusal(quotas);
                    if (_quotaProblem is { } problem && problem != earlier)
                    {
                        WorkerLog.LogEvictable(_logger, problem);
                    }
                }
            }
        }
        catch (Exception end) when (end is OperationCanceledException or ObjectDisposedException)
        {
            _quotaProblem = null;
        }
    }

    // Returns false if the application stops first.
    private async Task<bool> WaitForSafeQuotasAsync()
    {
        try
        {
            while (true)
            {
                var (_, quotas, error) = await _database.Client.QuotasAsync(_stop.Token);
                var problem = quotas is null ? $"the cluster's quotas cannot be read ({error!.Code})" : EvictionRefusal(quotas);
                var earlier = _quotaProblem;
                _quotaProblem = problem is null ? null : $"the workers have not started: {problem}";
                if (problem is null)
                {
                    return true;
                }

                if (_quotaProblem != earlier)
                {
                    WorkerLog.LogNotStarted(_logger, problem);
                }

                await Task.Delay(QuotaCheckPause, _database.Clock(), _stop.Token);
            }
        }
        catch (Exception) when (_stop.IsCancellationRequested)
        {
            return false;
        }
    }

    private void NoteChange(FlotillaChange change)
    {
        var key = change.Key.ToString();
        if (QueueKeys.NameIn(key.AsSpan(_queuesPrefix.Length)) is { } name && _workers.TryGetValue(name, out var worker)
            && worker.Keys.JobOf(key) is { } job)
        {
            worker.NoteChange(change.Kind, job);
        }
    }

    private void NoteMissedChanges()
    {
        foreach (var worker in _workers.Values)
        {
            worker.NoteMissedChanges();
        }
    }
}
