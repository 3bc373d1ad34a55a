using Flotilla.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using OpenTelemetry.Metrics;
using OpenTelemetry.Trace;

namespace Flotilla.Extensions;

/// <summary>Extension methods that add Flotilla to the services and the configuration of an application.</summary>
/// <remarks>
/// The <c>connection</c> parameter is either a name under <c>ConnectionStrings</c> in the configuration or, if it contains a colon, the
/// connection string itself. Null selects the connection of an earlier call, or else the name <c>flotilla</c>.
/// </remarks>
public static partial class FlotillaServices
{
    /// <summary>The name of the health check, and the default name of the connection string.</summary>
    public const string Name = "flotilla";

    /// <inheritdoc cref="AddFlotilla(IServiceCollection, string)"/>
    public static FlotillaBuilder AddFlotilla(this IHostApplicationBuilder builder, string? connection = null) =>
        builder.Services.AddFlotilla(connection).Beside(builder.Configuration);

    /// <summary>
    /// Registers <see cref="IFlotillaDatabase"/>, a health check, and OpenTelemetry traces and metrics. <c>connection</c> is a connection
    /// string, or its name under <c>ConnectionStrings</c>. Null selects the connection of an earlier call, or else the name
    /// <c>flotilla</c>.
    /// </summary>
    /// <remarks>
    /// An application has one database. A later call with a different connection throws <c>InvalidOperationException</c>.
    /// </remarks>
    public static FlotillaBuilder AddFlotilla(this IServiceCollection services, string? connection = null)
    {
        var descriptor = services.FirstOrDefault(static added => added.ServiceType == typeof(Registration));
        if (descriptor?.ImplementationInstance is Registration earlier)
        {
            if (connection is not null && connection != earlier.Connection)
            {
                throw new InvalidOperationException(
                    "AddFlotilla was called with two different connections. For a second cluster use FlotillaDatabase.Connect.");
            }

            return new FlotillaBuilder(services, earlier);
        }

        var registration = new Registration(connection ?? Name, services);
        services.AddSingleton(registration).AddLogging().AddHostedService<FlotillaStart>();
        services.TryAddSingleton(TimeProvider.System);
        services.TryAddSingleton(provider => Connect(provider, registration));
        services.TryAddSingleton<IFlotillaDatabase>(static provider => provider.GetRequiredService<FlotillaDatabase>());
        services.AddHealthChecks().AddCheck<FlotillaHealthCheck>(Name, HealthStatus.Unhealthy, tags: [], TimeSpan.FromSeconds(5));
        services.ConfigureOpenTelemetryTracerProvider(static traces => traces.AddSource(FlotillaDatabase.TelemetryName));
        services.ConfigureOpenTelemetryMeterProvider(static metrics => metrics.AddMeter(FlotillaDatabase.TelemetryName));
        return new FlotillaBuilder(services, registration);
    }

    /// <summary>
    /// Adds the records under a key prefix as configuration settings, and reloads them when they change. For example, the record
    /// <c>config/Shop/Title</c> becomes the setting <c>Shop:Title</c>.
    /// </summary>
    /// <param name="configuration">The configuration, such as <c>builder.Configuration</c>.</param>
    /// <param name="connection">The connection string, or its name under <c>ConnectionStrings</c> in the sources that were added
    /// before.</param>
    /// <param name="prefix">The key prefix of the records. If it ends with a letter or digit, a slash is appended.</param>
    /// <param name="optional">True to start without the settings if they cannot be read, and to load them later. If false, which is the
    /// default, a failed read throws an exception.</param>
    public static IConfigurationBuilder AddFlotilla(
        this IConfigurationBuilder configuration, string connection = Name, string prefix = "config/", bool optional = false)
    {
        ArgumentException.ThrowIfNullOrWhiteSpace(connection);

        // A ConfigurationManager can be read at once. A plain builder must be built first, to look up the connection string.
        using var built = configuration is IConfiguration ? null : configuration.Build() as ConfigurationRoot;
        var text = ConnectionString(configuration as IConfiguration ?? built, connection);
        return configuration.Add(new FlotillaConfigurationProvider.Source(() => text, AsFolder(prefix), optional, TimeProvider.System));
    }

    /// <summary>Adds a missing slash. Else config/shop would give the setting ":Title", and take in the records of config/shop2.</summary>
    internal static string AsFolder(string prefix) => prefix is [.., var last] && char.IsLetterOrDigit(last) ? prefix + "/" : prefix;

    private static FlotillaDatabase Connect(IServiceProvider services, Registration registration)
    {
        var text = ConnectionString(services.GetService<IConfiguration>(), registration.Connection);
        var database = FlotillaDatabase.Connect(text, registration.Token);
        var logger = services.GetRequiredService<ILogger<FlotillaDatabase>>();
        database.Client.Options.Credentials?.Complain = reason => LogOldCredentials(logger, reason);
        return database;
    }

    [LoggerMessage(40, LogLevel.Warning, "The earlier token or certificate stays in use: {Reason}")]
    private static partial void LogOldCredentials(ILogger logger, string reason);

    /// <summary>Resolves <paramref name="connection"/>, which is either a connection string or the name of one.</summary>
    internal static string ConnectionString(IConfiguration? configuration, string connection)
    {
        if (connection.Contains(':', StringComparison.Ordinal))
        {
            return connection;
        }

        if (configuration?.GetConnectionString(connection) is { } text)
        {
            return text;
        }

        // With a comma or "=", this is a connection string that lacks its ports. Let the parser report that, because the message below
        // would reveal a token in it.
        if (connection.AsSpan().ContainsAny(",="))
        {
            return connection;
        }

        throw new InvalidOperationException(
            $"The configuration has no ConnectionStrings:{connection}. Set it to the addresses of Flotilla, such as 127.0.0.1:8001."
            + (connection is Name ? "" : $" If {connection} is a host, add its port."));
    }
}
