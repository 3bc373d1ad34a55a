using Flotilla.Client;
using Flotilla.Extensions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Messaging;
using Orleans.Providers;
using Orleans.Runtime.Hosting;
using Orleans.Serialization;
using Orleans.Serialization.Serializers;
using Orleans.Storage;

namespace Flotilla.Orleans;

/// <summary>
/// Extension methods that use Flotilla for Orleans cluster membership, grain storage and reminders. The records are stored under
/// <c>orleans/</c>, separated by service ID and cluster ID.
/// </summary>
/// <remarks>The <c>connection</c> parameter is a connection string or its name, as described for <see cref="FlotillaServices"/>.</remarks>
public static class FlotillaOrleans
{
    /// <summary>
    /// Uses Flotilla for cluster membership, the default grain storage and reminders. <c>connection</c> is a connection string or its name;
    /// null selects the connection that was added earlier, or else the name <c>flotilla</c>.
    /// </summary>
    public static ISiloBuilder UseFlotilla(this ISiloBuilder silo, string? connection = null) =>
        silo.UseFlotillaClustering(connection).AddFlotillaGrainStorage(connection: connection).UseFlotillaReminders(connection);

    /// <summary>
    /// Stores the Orleans membership table in Flotilla. <c>connection</c> is a connection string or its name; null selects the connection
    /// that was added earlier, or else the name <c>flotilla</c>.
    /// </summary>
    public static ISiloBuilder UseFlotillaClustering(this ISiloBuilder silo, string? connection = null)
    {
        AddMembership(silo.Services, connection);
        return silo;
    }

    /// <summary>
    /// Makes an Orleans client discover silos from the membership table in Flotilla. <c>connection</c> is a connection string or its name;
    /// null selects the connection that was added earlier, or else the name <c>flotilla</c>.
    /// </summary>
    public static IClientBuilder UseFlotillaClustering(this IClientBuilder client, string? connection = null)
    {
        AddMembership(client.Services, connection).AddSingleton<IGatewayListProvider, Gateways>();
        return client;
    }

    /// <summary>Adds a grain storage provider that stores grain state in Flotilla.</summary>
    /// <param name="silo">The silo builder.</param>
    /// <param name="name">The provider name by which grains select this storage.</param>
    /// <param name="serializer">The serializer for grain state; null for the silo's serializer, which writes JSON by default.</param>
    /// <param name="connection">A connection string or its name. Null selects the connection that was added earlier, or else the name
    /// <c>flotilla</c>.</param>
    public static ISiloBuilder AddFlotillaGrainStorage(
        this ISiloBuilder silo,
        string name = ProviderConstants.DEFAULT_STORAGE_PROVIDER_NAME,
        IGrainStorageSerializer? serializer = null,
        string? connection = null)
    {
        var flotilla = Connect(silo.Services, connection, "grain storage");
        silo.Services.AddGrainStorage(name, (provider, _) => new GrainStorage(
            provider.GetRequiredService<IFlotillaDatabase>(),
            $"{ServicePrefix(flotilla, provider)}grains/{Keys.Part(name)}/",
            serializer ?? provider.GetRequiredService<IGrainStorageSerializer>(),
            provider.GetRequiredService<IActivatorProvider>()));
        return silo;
    }

    /// <summary>
    /// Stores Orleans reminders in Flotilla. <c>connection</c> is a connection string or its name; null selects the connection that was
    /// added earlier, or else the name <c>flotilla</c>.
    /// </summary>
    public static ISiloBuilder UseFlotillaReminders(this ISiloBuilder silo, string? connection = null)
    {
        var flotilla = Connect(silo.AddReminders().Services, connection, "reminders");
        silo.Services.AddSingleton<IReminderTable>(provider => new ReminderTable(
            provider.GetRequiredService<IFlotillaDatabase>(), $"{ServicePrefix(flotilla, provider)}reminders/"));
        return silo;
    }

    private static IServiceCollection AddMembership(IServiceCollection services, string? connection)
    {
        var flotilla = Connect(services, connection, "Orleans' membership");
        return services.AddSingleton<IMembershipTable>(provider => new MembershipTable(
            provider.GetRequiredService<IFlotillaDatabase>(),
            $"{ServicePrefix(flotilla, provider)}clusters/",
            ClusterOptionsOf(provider).ClusterId));
    }

    private static FlotillaBuilder Connect(IServiceCollection services, string? connection, string feature)
    {
        // Orleans passes an exception on to the caller of a grain only if it knows the exception's namespace.
        services.Configure<ExceptionSerializationOptions>(
            static options => options.SupportedNamespacePrefixes.Add(typeof(FlotillaException).Namespace!));
        return services.AddFlotilla(connection).NeedsOrder(feature);
    }

    private static ClusterOptions ClusterOptionsOf(IServiceProvider provider) =>
        provider.GetRequiredService<IOptions<ClusterOptions>>().Value;

    private static string ServicePrefix(FlotillaBuilder flotilla, IServiceProvider provider) =>
        $"{flotilla.Prefix}orleans/{Keys.Part(ClusterOptionsOf(provider).ServiceId)}/";
}
