using Flotilla.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions;

/// <summary>Runs when the application starts.</summary>
internal sealed class FlotillaStart(IServiceProvider services, HealthTargets targets) : IHostedService
{
    /// <inheritdoc/>
    public Task StartAsync(CancellationToken cancellationToken)
    {
        // A wrong connection string ends the start, and not the first request.
        _ = services.GetRequiredService<IFlotillaDatabase>();

        // The configuration is built before there are loggers.
        var root = services.GetService<IConfiguration>() as IConfigurationRoot;
        foreach (var provider in root?.Providers.OfType<FlotillaConfigurationProvider>() ?? [])
        {
            provider.Logger = services.GetRequiredService<ILogger<FlotillaConfigurationProvider>>();
            targets.Ordered.Enqueue("live configuration");
            targets.Watches.Enqueue(provider.Watch);
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
}
