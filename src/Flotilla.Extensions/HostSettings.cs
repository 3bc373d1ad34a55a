using System.Diagnostics;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;

namespace Flotilla.Extensions;

/// <summary>
/// Adds live settings to a host. They are read at once, because the program may need them for its services. But a test host such as
/// <c>WebApplicationFactory</c> adds its own settings only when the host is built, so the connection string is looked up again then.
/// </summary>
internal static class HostSettings
{
    public static void Add(IConfigurationManager configuration, Registration registration, string prefix, bool optional)
    {
        var isBuilt = false;
        var isTestHost = IsTestHost();
        configuration.Add(new FlotillaConfigurationProvider.Source(
            () => FlotillaServices.ConnectionString(configuration, registration.Connection),
            FlotillaServices.AsFolder(prefix),
            optional,
            TimeProvider.System,
            registration.Token)
        {
            // A failed first read is repeated when the host is built, if the connection string may still change (in a test host) or is
            // still missing (an InvalidOperationException).
            CanWaitForBuild = failure => !isBuilt && (isTestHost || failure is InvalidOperationException),
        });

        // IOptionsFactory would be the one place for this, but .NET runs asynchronous validators only with its own factory.
        ReplaceDefault(registration.Services, typeof(IOptionsSnapshot<>), typeof(OptionsManager<>), typeof(PinnedOptionsSnapshot<>));
        ReplaceDefault(registration.Services, typeof(IOptionsMonitor<>), typeof(OptionsMonitor<>), typeof(PinnedOptionsMonitor<>));

        // A host has no event for the end of Build. But it reads HostOptions at that point, so this callback serves as one.
        registration.Services.PostConfigure<HostOptions>(_ =>
        {
            if (isBuilt)
            {
                return;
            }

            foreach (var provider in (configuration as IConfigurationRoot)?.Providers.OfType<FlotillaConfigurationProvider>() ?? [])
            {
                provider.FinishLoading();
            }

            isBuilt = true;
        });
    }

    // An implementation that the application has chosen itself stays.
    private static void ReplaceDefault(IServiceCollection services, Type service, Type usual, Type replacement)
    {
        var registered = services.AddOptions().Last(added => added.ServiceType == service && !added.IsKeyedService);
        if (registered.ImplementationType == usual)
        {
            services[services.IndexOf(registered)] = new ServiceDescriptor(service, replacement, registered.Lifetime);
        }
    }

    // A test host runs the program, and subscribes to this event in order to change the host before it is built.
    private static bool IsTestHost()
    {
        using var hosting = new DiagnosticListener("Microsoft.Extensions.Hosting");
        return hosting.IsEnabled("HostBuilding");
    }
}
