using System.Text.Json;
using Flotilla.Client;
using Flotilla.Contracts.Queues;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace Flotilla.Extensions.Queues;

/// <summary>Registers the services behind <c>WithQueue</c> and <c>WithWorker</c>.</summary>
internal static class QueueServices
{
    /// <summary>Registers a queue under its name, and also without a key. The application's prefix is read when it is first used.</summary>
    public static void AddQueue<T>(Registration registration, string name, JsonSerializerOptions? json)
    {
        ArgumentNullException.ThrowIfNull(name);
        if (QueueKeys.NameRefusal(name) is { } refusal)
        {
            throw new ArgumentException(refusal, nameof(name));
        }

        // The last registration wins, so a call without options must not replace a call with options.
        var services = registration.Services;
        if (json is not null || !NamesOf<T>(services).Contains(name, StringComparer.Ordinal))
        {
            services.AddKeyedSingleton(name, (_, _) => new JobQueue<T>(name, registration.Prefix, json));
        }

        services.TryAddSingleton(provider => NamesOf<T>(services) is [var only]
            ? provider.GetRequiredKeyedService<JobQueue<T>>(only)
            : throw new InvalidOperationException(
                $"Several queues have jobs of the type {typeof(T).Name}. Select one with [FromKeyedServices(\"{name}\")]."));
    }

    /// <summary>Registers the worker of a queue.</summary>
    public static void AddWorker<T, THandler>(Registration registration, string name, JobWorkerOptions options)
        where THandler : class, IJobHandler<T>
    {
        if (options.Refusal() is { } refusal)
        {
            throw new ArgumentException(refusal, nameof(options));
        }

        var services = registration.Services;
        if (services.Any(added => added is { IsKeyedService: false, ImplementationInstance: WorkerSetup other } && other.Queue == name))
        {
            throw new InvalidOperationException($"The queue {name} has a worker already. Use a separate queue for each type of job.");
        }

        services.TryAddScoped<THandler>();
        services.AddSingleton(new WorkerSetup(name, options, typeof(THandler), provider => CallOf<T, THandler>(provider, name)));
        services.AddHostedService<WorkerHost>();
    }

    private static List<string> NamesOf<T>(IServiceCollection services) =>
    [
        .. services.Where(static added => added.ServiceType == typeof(JobQueue<T>))
            .Select(static added => added.ServiceKey)
            .OfType<string>()
            .Distinct(StringComparer.Ordinal),
    ];

    private static JobCall CallOf<T, THandler>(IServiceProvider services, string name)
        where THandler : class, IJobHandler<T>
    {
        var queue = services.GetRequiredKeyedService<JobQueue<T>>(name);
        return async (key, record, transaction, cancel) =>
        {
            var job = new Job<T>(record.Id ?? key.Serial, queue.ReadPayload(record.Payload))
            {
                Attempt = key.Attempts,
                EnqueuedAt = DateTimeOffset.FromUnixTimeMilliseconds(record.EnqueuedAtMs),
            };
            await using var scope = services.CreateAsyncScope();
            await scope.ServiceProvider.GetRequiredService<THandler>().HandleAsync(job, transaction, cancel);
        };
    }
}
