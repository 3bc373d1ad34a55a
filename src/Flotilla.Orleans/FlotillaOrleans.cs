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
/// Puts Orleans on Flotilla. <c>connection</c> is as in <see cref="FlotillaServices"/>. The records are under <c>orleans/</c>, by the
/// service id and the cluster id.
/// </summary>
public static class FlotillaOrleans
{
    /// <summary>Uses Flotilla for membership, the default grain storage, and reminders.</summary>
    public static ISiloBuilder UseFlotilla(this ISiloBuilder silo, string? connection = null) =>
        silo.UseFlotillaClustering(connection).AddFlotillaGrainStorage(connection: connection).UseFlotillaReminders(connection);

    /// <summary>Keeps the membership table in Flotilla.</summary>
    public static ISiloBuilder UseFlotillaClustering(this ISiloBuilder silo, string? connection = null)
    {
        AddMembership(silo.Services, connection);
        return silo;
    }

    /// <summary>Finds the silos in the membership table.</summary>
    public static IClientBuilder UseFlotillaClustering(this IClientBuilder client, string? connection = null)
    {
        AddMembership(client.Services, connection).AddSingleton<IGatewayListProvider, Gateways>();
        return client;
    }

    /// <summary>Keeps the state of grains in Flotilla.</summary>
    /// <param name="silo">The silo.</param>
    /// <param name="name">The name by which grains choose this storage.</param>
    /// <param name="serializer">How to store a state. Default: the silo's, which writes JSON.</param>
    /// <param name="connection">The connection string or its name.</param>
    public static ISiloBuilder AddFlotillaGrainStorage(
        this ISiloBuilder silo,
        string name = ProviderConstants.DEFAULT_STORAGE_PROVIDER_NAME,
        IGrainStorageSerializer? serializer = null,
        string? connection = null)
    {
        var flotilla = Connect(silo.Services, connection, "grain storage");
        silo.Services.AddGrainStorage(name, (provider, _) => new GrainStorage(
            provider.GetRequiredService<IFlotillaDatabase>(),
            $"{Service(flotilla, provider)}grains/{Keys.Part(name)}/",
            serializer ?? provider.GetRequiredService<IGrainStorageSerializer>(),
            provider.GetRequiredService<IActivatorProvider>()));
        return silo;
    }

    /// <summary>Keeps reminders in Flotilla.</summary>
    public static ISiloBuilder UseFlotillaReminders(this ISiloBuilder silo, string? connection = null)
    {
        var flotilla = Connect(silo.AddReminders().Services, connection, "reminders");
        silo.Services.AddSingleton<IReminderTable>(
            provider => new ReminderTable(provider.GetRequiredService<IFlotillaDatabase>(), $"{Service(flotilla, provider)}reminders/"));
        return silo;
    }

    private static IServiceCollection AddMembership(IServiceCollection services, string? connection)
    {
        var flotilla = Connect(services, connection, "Orleans' membership");
        return services.AddSingleton<IMembershipTable>(provider => new MembershipTable(
            provider.GetRequiredService<IFlotillaDatabase>(), $"{Service(flotilla, provider)}clusters/", Ids(provider).ClusterId));
    }

    // Orleans passes only exceptions of known namespaces on to the caller of a grain.
    private static FlotillaBuilder Connect(IServiceCollection services, string? connection, string use) => services
        .Configure<ExceptionSerializationOptions>(
            static options => options.SupportedNamespacePrefixes.Add(typeof(FlotillaException).Namespace!))
        .AddFlotilla(connection).NeedsOrder(use);

    private static ClusterOptions Ids(IServiceProvider provider) => provider.GetRequiredService<IOptions<ClusterOptions>>().Value;

    private static string Service(FlotillaBuilder flotilla, IServiceProvider provider) =>
        $"{flotilla.Prefix}orleans/{Keys.Part(Ids(provider).ServiceId)}/";
}
