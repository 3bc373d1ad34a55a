using Flotilla.Client;
using Flotilla.Extensions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Apps;

/// <summary>
/// A worker whose handler counts each job in <c>done/PAYLOAD</c>. It prints the IDs of its log events. The payload <see cref="Poison"/>
/// crashes the process.
/// </summary>
public static class JobWorkerApp
{
    public const string Poison = "poison";

    private static readonly TimeSpan SlowJob = TimeSpan.FromMilliseconds(100);

    public static JobQueue<string> Queue { get; } = new("orders");

    public static async Task RunAsync(string connection, int maxAttempts, TimeSpan lease)
    {
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Services.AddSingleton<ILoggerProvider, EventIds>();
        var options = new JobWorkerOptions { Concurrency = 16, MaxAttempts = maxAttempts, Lease = lease, RetryDelay = TimeSpan.Zero };
        builder.AddFlotilla(connection).WithWorker<string, Handler>(Queue.Name, options);
        using var host = builder.Build();
        await host.StartAsync();
        await Task.Run(Console.In.ReadToEnd);
    }

    private sealed class Handler(IFlotillaDatabase database) : IJobHandler<string>
    {
        public async Task HandleAsync(Job<string> job, FlotillaTransaction tx, CancellationToken cancel)
        {
            if (job.Payload is Poison)
            {
                System.Diagnostics.Process.GetCurrentProcess().Kill();
            }

            // The handler ignores its token, so only the fence stops a worker that has lost its job. Faults meet the slow jobs.
            await Task.Delay(job.Payload.EndsWith('3') ? SlowJob : TimeSpan.Zero, CancellationToken.None);
            if (await tx.GetAsync($"order/{job.Payload}") is null)
            {
                await database.PutAsync($"orphan/{job.Payload}", "", cancel: CancellationToken.None);
            }

            tx.Increment($"done/{job.Payload}");
        }
    }

    private sealed class EventIds : ILoggerProvider, ILogger
    {
        public ILogger CreateLogger(string categoryName) => this;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
            Console.WriteLine(eventId.Id);

        public void Dispose() => Console.Out.Flush();
    }
}
