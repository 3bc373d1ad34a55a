using System.Collections.Concurrent;
using System.Diagnostics;
using Flotilla.Bench.Servers;
using Flotilla.Client;
using Flotilla.Extensions;
using Hangfire;
using Hangfire.Redis.StackExchange;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using StackExchange.Redis;

namespace Flotilla.Bench.Loads;

/// <summary>A new, empty job queue with its producer and its workers.</summary>
internal abstract class JobLoad : IAsyncDisposable
{
    /// <summary>The payload of each job.</summary>
    public static readonly string Payload = new('v', 100);

    private readonly ConcurrentQueue<IHost> _workers = [];

    public HandlerCalls Calls { get; } = new();

    protected string Name { get; } = $"q{Guid.NewGuid():N}";

    public static async Task<JobLoad> OpenAsync(Cluster cluster) => cluster is NodeCluster nodes
        ? new FlotillaJobs(nodes.ConnectionString)
        : new HangfireJobs(await ConnectionMultiplexer.ConnectAsync($"{cluster.Servers[0].Resp}"));

    public abstract Task EnqueueAsync();

    public Task StartWorkerAsync(int concurrency)
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        AddWorker(builder.Services.AddSingleton(Calls), concurrency);
        var host = builder.Build();
        _workers.Enqueue(host);
        return host.StartAsync();
    }

    public async Task StopWorkersAsync()
    {
        while (_workers.TryDequeue(out var host))
        {
            await host.StopAsync();
            host.Dispose();
        }
    }

    public virtual async ValueTask DisposeAsync() => await StopWorkersAsync();

    protected abstract void AddWorker(IServiceCollection services, int concurrency);
}

/// <summary>Flotilla's queue.</summary>
internal sealed class FlotillaJobs(string connection) : JobLoad
{
    public FlotillaDatabase Database { get; } = FlotillaDatabase.Connect(connection);

    public JobQueue<string> Queue => field ??= new JobQueue<string>(Name);

    public override Task EnqueueAsync() => Database.EnqueueAsync(Queue, Payload).AsTask();

    public override async ValueTask DisposeAsync()
    {
        await base.DisposeAsync();
        Database.Dispose();
    }

    protected override void AddWorker(IServiceCollection services, int concurrency) =>
        services.AddFlotilla(connection).WithWorker<string, HandlerCalls>(Name, concurrency);
}

/// <summary>Hangfire with <c>Hangfire.Redis.StackExchange</c>. It does not wait for Redis's replicas.</summary>
internal sealed class HangfireJobs : JobLoad
{
    private readonly ConnectionMultiplexer _redis;
    private readonly RedisStorage _storage;
    private readonly BackgroundJobClient _client;

    public HangfireJobs(ConnectionMultiplexer redis)
    {
        // Hangfire's calls block, so without enough threads the benchmark would measure how fast the thread pool grows.
        ThreadPool.SetMinThreads(workerThreads: 64, completionPortThreads: 1);
        _redis = redis;
        _storage = new RedisStorage(redis, new RedisStorageOptions { Prefix = $"{{{Name}}}:" });
        _client = new BackgroundJobClient(_storage);
    }

    public override Task EnqueueAsync() => Task.FromResult(_client.Enqueue<HandlerCalls>(static calls => calls.Handle(Payload)));

    public override async ValueTask DisposeAsync()
    {
        await base.DisposeAsync();
        await _redis.DisposeAsync();
        ThreadPool.SetMinThreads(Environment.ProcessorCount, completionPortThreads: 1);
    }

    protected override void AddWorker(IServiceCollection services, int concurrency) => services
        .AddHangfire(configuration => configuration.UseStorage(_storage).UseNoOpLogProvider())
        .AddHangfireServer((_, options) => options.WorkerCount = concurrency, _storage);
}

/// <summary>The handler of all jobs, which only counts its calls. Thread-safe.</summary>
internal sealed class HandlerCalls : IJobHandler<string>
{
    private readonly ConcurrentDictionary<int, TaskCompletionSource<long>> _awaited = [];
    private int _count;

    public int Count => Volatile.Read(ref _count);

    /// <summary>Returns the timestamp of the call with this number, which must be in the future.</summary>
    public Task<long> ReachedAsync(int number) =>
        _awaited.GetOrAdd(number, static _ => new(TaskCreationOptions.RunContinuationsAsynchronously)).Task;

    public void Handle(string payload)
    {
        Debug.Assert(payload == JobLoad.Payload, "Both queues deliver the payload.");
        if (_awaited.TryRemove(Interlocked.Increment(ref _count), out var reached))
        {
            reached.SetResult(Stopwatch.GetTimestamp());
        }
    }

    public Task HandleAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
    {
        Handle(job.Payload);
        return Task.CompletedTask;
    }
}
