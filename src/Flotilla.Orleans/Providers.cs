using Flotilla.Orleans;
using Microsoft.Extensions.Configuration;
using Orleans.Providers;

[assembly: RegisterProvider("Flotilla", "Clustering", "Silo", typeof(Providers.Clustering))]
[assembly: RegisterProvider("Flotilla", "Clustering", "Client", typeof(Providers.Clustering))]
[assembly: RegisterProvider("Flotilla", "GrainStorage", "Silo", typeof(Providers.Storage))]
[assembly: RegisterProvider("Flotilla", "Reminders", "Silo", typeof(Providers.Reminders))]

namespace Flotilla.Orleans;

/// <summary>What Orleans calls for a section of its configuration whose <c>ProviderType</c> is <c>Flotilla</c>.</summary>
internal static class Providers
{
    private static string? ConnectionOf(IConfigurationSection section)
    {
        if (section["SerializerKey"] is not null)
        {
            throw new NotSupportedException($"Remove {section.Path}:SerializerKey, and give the serializer to AddFlotillaGrainStorage.");
        }

        // Aspire names its resource in ServiceKey, and gives the connection string the same name.
        return section["ConnectionString"] ?? section["ConnectionName"] ?? section["ServiceKey"];
    }

    internal sealed class Clustering : IProviderBuilder<ISiloBuilder>, IProviderBuilder<IClientBuilder>
    {
        public void Configure(ISiloBuilder builder, string? name, IConfigurationSection configurationSection) =>
            builder.UseFlotillaClustering(ConnectionOf(configurationSection));

        public void Configure(IClientBuilder builder, string? name, IConfigurationSection configurationSection) =>
            builder.UseFlotillaClustering(ConnectionOf(configurationSection));
    }

    internal sealed class Storage : IProviderBuilder<ISiloBuilder>
    {
        public void Configure(ISiloBuilder builder, string? name, IConfigurationSection configurationSection) =>
            builder.AddFlotillaGrainStorage(name!, connection: ConnectionOf(configurationSection));
    }

    internal sealed class Reminders : IProviderBuilder<ISiloBuilder>
    {
        public void Configure(ISiloBuilder builder, string? name, IConfigurationSection configurationSection) =>
            builder.UseFlotillaReminders(ConnectionOf(configurationSection));
    }
}
