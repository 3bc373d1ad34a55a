using Flotilla.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions;

/// <summary>
/// The hosted service that checks the connection and the live settings when the application starts, and flushes the caches when it stops.
/// </summary>
internal sealed class FlotillaStart(IServiceProvider services, Registration registration) : IHostedLifecycleService
{
    /// <summary>Validates the live settings before any other service starts.</summary>
    public Task StartingAsync(CancellationToken cancellationToken)
    {
        // The providers were created before the application had loggers and options, so they get both only now.
        var root = services.GetService<IConfiguration>() as IConfigurationRoot;
        List<RegisteredOptions>? options = null;
        foreach (var provider in root?.Providers.OfType<FlotillaConfigurationProvider>() ?? [])
        {
            provider.Logger = services.GetRequiredService<ILogger<FlotillaConfigurationProvider>>();
            options ??= RegisteredOptions.FindAll(registration.Services, services);
            provider.ValidateWith(options);
            registration.Ordered.Enqueue("live configuration");
            registration.Settings.Enqueue(provider);
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public Task StartAsync(CancellationToken cancellationToken)
    {
        // Resolving the database here makes a wrong connection string fail the start, instead of the first request.
        var database = services.GetRequiredService<IFlotillaDatabase>();
        var hasNoToken = database is FlotillaDatabase { Client.Options.Credentials: null or { Token: null } };
        if (hasNoToken && registration.Token is not null)
        {
            throw new InvalidOperationException("WithToken does not apply to your own FlotillaDatabase. Pass the token to Connect.");
        }

        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    /// <inheritdoc/>
    public Task StoppingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    /// <inheritdoc/>
    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    /// <summary>Sends the queued writes of the caches, now that no request or other service can add to them.</summary>
    public Task StoppedAsync(CancellationToken cancellationToken) =>
        Task.WhenAll(registration.Flushes.Select(flush => flush(cancellationToken)));
}
