using System.Collections.Concurrent;
using Flotilla.Client;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Tests.Queues;

/// <summary>What a test's handler does.</summary>
internal delegate Task Handle(Job<string> job, FlotillaTransaction tx, CancellationToken cancel);

/// <summary>An application with a worker for the queue <c>emails</c>, and with a connection of its own.</summary>
internal sealed class WorkerApp : IAsyncDisposable
{
    public const string Queue = "emails";

    /// <summary>Options whose leases and delays never end within a test.</summary>
    public static readonly JobWorkerOptions Lasting = new()
    {
        Lease = TimeSpan.FromHours(1),
        RetryDelay = TimeSpan.FromHours(1),
        ShutdownTimeout = TimeSpan.FromHours(1),
    };

    private readonly ConcurrentQueue<Job<string>> _calls = [];
    private readonly Notifier _called = new();
    private readonly Handle _handle;

    public WorkerApp(
        string connection, string prefix, Handle? handle = null, JobWorkerOptions? options = null, TimeProvider? time = null,
        Action<IServiceCollection>? addServices = null)
    {
        _handle = handle ?? CountAsync;
        var builder = Microsoft.Extensions.Hosting.Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Services.AddSingleton(_ => SharedCluster.Connect(connection, time ?? TimeProvider.System));
        builder.Services.AddSingleton(this).AddSingleton<ILoggerProvider>(Log);
        builder.AddFlotilla().WithWorker<string, Handler>(Queue, options ?? Lasting).WithPrefix(prefix);
        addServices?.Invoke(builder.Services);
        Host = builder.Build();

        Task CountAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            tx.Increment($"{prefix}done/{job.Payload}");
            return Task.CompletedTask;
        }
    }

    public IHost Host { get; }

    public LogLines Log { get; } = new();

    /// <summary>The IDs of the worker's warnings and errors. The watch's own warnings depend on how busy the machine is.</summary>
    public IEnumerable<int> Warnings => Log.All.Select(static line => line.Id).Where(static id => id >= 50);

    /// <summary>The jobs with which the handler was called, in order.</summary>
    public IReadOnlyList<Job<string>> Calls => [.. _calls];

    public async Task<WorkerApp> StartAsync()
    {
        await Host.StartAsync();
        return this;
    }

    public Task CalledAsync(int times) => _called.UntilAsync(() => _calls.Count >= times, $"{times} calls of the handler");

    public Task LoggedAsync(int id) => Log.Added.UntilAsync(() => Log.All.Any(line => line.Id == id), $"the log event {id}");

    public async ValueTask DisposeAsync()
    {
        await Host.StopAsync(new CancellationToken(canceled: true));
        Host.Dispose();
    }

    private sealed class Handler(WorkerApp app) : IJobHandler<string>
    {
        public Task HandleAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            app._calls.Enqueue(job);
            app._called.Notify();
            return app._handle(job, tx, cancel);
        }
    }
}
