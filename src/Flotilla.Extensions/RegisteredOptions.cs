using System.Reflection;
using Microsoft.AspNetCore.Authentication;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;

namespace Flotilla.Extensions;

/// <summary>One options object of the application: a class and a name.</summary>
/// <param name="title">The class and the name, for people.</param>
/// <param name="create">Creates a new object.</param>
internal sealed class RegisteredOptions(string title, Action create)
{
    private static readonly Type[] Steps = [typeof(IConfigureOptions<>), typeof(IPostConfigureOptions<>), typeof(IValidateOptions<>)];

    /// <summary>The class and the name, for people.</summary>
    public string Title => title;

    /// <summary>
    /// Finds the options of an application. Those of .NET itself count only if they follow the configuration, or are for authentication,
    /// which binds them at the first request. The others are made once at the start, and making them again may open files and connections.
    /// </summary>
    public static List<RegisteredOptions> FindAll(IServiceCollection registered, IServiceProvider services)
    {
        var find = typeof(RegisteredOptions).GetMethod(nameof(Find), BindingFlags.NonPublic | BindingFlags.Static)!;
        return
        [
            .. registered.Select(static service => service.ServiceType).Where(IsOfOptions)
                .Select(static service => service.GenericTypeArguments[0]).Distinct()
                .SelectMany(type => (IEnumerable<RegisteredOptions>)find.MakeGenericMethod(type).Invoke(null, [services])!),
        ];
    }

    /// <summary>Binds and validates a new object, which no cache keeps. Returns why that fails, or null.</summary>
    public Exception? TryCreate()
    {
        try
        {
            create();
            return null;
        }
        catch (Exception failure)
        {
            return failure;
        }
    }

    private static bool IsOfOptions(Type service)
    {
        if (!service.IsConstructedGenericType || service.ContainsGenericParameters)
        {
            return false;
        }

        var definition = service.GetGenericTypeDefinition();
        var options = service.GenericTypeArguments[0];
        var isMadeOnce = options.Namespace?.StartsWith("Microsoft.", StringComparison.Ordinal) == true
            && !options.IsAssignableTo(typeof(AuthenticationSchemeOptions));
        return definition == typeof(IOptionsChangeTokenSource<>) || (Steps.Contains(definition) && !isMadeOnce);
    }

    private static List<RegisteredOptions> Find<T>(IServiceProvider services)
        where T : class
    {
        return NamesOf<T>(services).ConvertAll(
            name => new RegisteredOptions(name is "" ? typeof(T).Name : $"{typeof(T).Name} '{name}'", () => Create(name)));

        void Create(string name)
        {
            // A step of the options may be a scoped service.
            var scope = services.CreateAsyncScope();
            try
            {
                scope.ServiceProvider.GetRequiredService<IOptionsFactory<T>>().Create(name);
            }
            finally
            {
                End(scope);
            }
        }
    }

    private static List<string> NamesOf<T>(IServiceProvider services)
        where T : class
    {
        var scope = services.CreateAsyncScope();
        try
        {
            var from = scope.ServiceProvider;
            object[] steps = [.. from.GetServices<IOptionsChangeTokenSource<T>>(), .. from.GetServices<IConfigureOptions<T>>()];
            var names = steps.Select(NameOf).OfType<string>().Distinct(StringComparer.Ordinal).ToList();
            return names.Count > 0 ? names : [Options.DefaultName];
        }
        catch (Exception)
        {
            return []; // The application can't make these options, whatever the settings are.
        }
        finally
        {
            End(scope);
        }

        // The named steps have no common interface with the name. A step for all names has none, so it adds no options object.
        static string? NameOf(object step) => step is IConfigureOptions<T> and not IConfigureNamedOptions<T>
            ? Options.DefaultName
            : step.GetType().GetProperty(nameof(IOptionsChangeTokenSource<>.Name))?.GetValue(step) as string;
    }

    // Dispose would throw for a service that has only DisposeAsync.
    private static void End(AsyncServiceScope scope) => scope.DisposeAsync().AsTask().GetAwaiter().GetResult();
}
