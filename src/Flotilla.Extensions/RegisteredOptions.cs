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
    private static readonly Type[] SetupInterfaces =
        [typeof(IConfigureOptions<>), typeof(IPostConfigureOptions<>), typeof(IValidateOptions<>)];

    /// <summary>The class and the name, for people.</summary>
    public string Title => title;

    /// <summary>
    /// Finds the options of an application. Microsoft's own options are included only if they reload with the configuration, or are for
    /// authentication, which binds them at the first request. Its other options are created once at the start, and creating them again
    /// may open files and connections.
    /// </summary>
    public static List<RegisteredOptions> FindAll(IServiceCollection registered, IServiceProvider services)
    {
        var find = typeof(RegisteredOptions).GetMethod(nameof(Find), BindingFlags.NonPublic | BindingFlags.Static)!;
        var optionsTypes = registered
            .Select(static service => service.ServiceType)
            .Where(ConfiguresOptions)
            .Select(static service => service.GenericTypeArguments[0])
            .Distinct();

        // Calls Find<T> for each type.
        return [.. optionsTypes.SelectMany(type => (IEnumerable<RegisteredOptions>)find.MakeGenericMethod(type).Invoke(null, [services])!)];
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

    private static bool ConfiguresOptions(Type service)
    {
        if (!service.IsConstructedGenericType || service.ContainsGenericParameters)
        {
            return false;
        }

        var definition = service.GetGenericTypeDefinition();
        var options = service.GenericTypeArguments[0];
        var isMadeOnce = options.Namespace?.StartsWith("Microsoft.", StringComparison.Ordinal) == true
            && !options.IsAssignableTo(typeof(AuthenticationSchemeOptions));
        return definition == typeof(IOptionsChangeTokenSource<>) || (SetupInterfaces.Contains(definition) && !isMadeOnce);
    }

    private static List<RegisteredOptions> Find<T>(IServiceProvider services)
        where T : class
    {
        return NamesOf<T>(services).ConvertAll(
            name => new RegisteredOptions(name is "" ? typeof(T).Name : $"{typeof(T).Name} '{name}'", () => Create(name)));

        void Create(string name)
        {
            // A service that configures or validates the options may be scoped.
            var scope = services.CreateAsyncScope();
            try
            {
                FactoryOf<T>(scope.ServiceProvider).Create(name);
            }
            finally
            {
                DisposeScope(scope);
            }
        }
    }

    // The application's factory can't run asynchronous validators. It would report them as failed, whatever the settings are.
    private static IOptionsFactory<T> FactoryOf<T>(IServiceProvider scoped)
        where T : class
    {
        var validators = scoped.GetServices<IValidateOptions<T>>().ToList();
        if (!validators.OfType<IAsyncValidateOptions<T>>().Any())
        {
            return scoped.GetRequiredService<IOptionsFactory<T>>();
        }

        return new OptionsFactory<T>(
            scoped.GetServices<IConfigureOptions<T>>(),
            scoped.GetServices<IPostConfigureOptions<T>>(),
            validators.Select(static validator => validator is IAsyncValidateOptions<T> slow ? new Blocking<T>(slow) : validator));
    }

    private static List<string> NamesOf<T>(IServiceProvider services)
        where T : class
    {
        var scope = services.CreateAsyncScope();
        try
        {
            var scoped = scope.ServiceProvider;
            object[] steps = [.. scoped.GetServices<IOptionsChangeTokenSource<T>>(), .. scoped.GetServices<IConfigureOptions<T>>()];
            var names = steps.Select(NameOf).OfType<string>().Distinct(StringComparer.Ordinal).ToList();
            return names.Count > 0 ? names : [Options.DefaultName];
        }
        catch (Exception)
        {
            return []; // The application can't make these options, whatever the settings are.
        }
        finally
        {
            DisposeScope(scope);
        }

        // Returns the name of the options that a service configures; null if it configures all names. These services share no interface
        // that has the name, so it is read by reflection.
        static string? NameOf(object step) => step is IConfigureOptions<T> and not IConfigureNamedOptions<T>
            ? Options.DefaultName
            : step.GetType().GetProperty(nameof(IOptionsChangeTokenSource<>.Name))?.GetValue(step) as string;
    }

    // Dispose would throw for a service that has only DisposeAsync.
    private static void DisposeScope(AsyncServiceScope scope) => scope.DisposeAsync().AsTask().GetAwaiter().GetResult();

    /// <summary>Waits for an asynchronous validator.</summary>
    private sealed class Blocking<T>(IAsyncValidateOptions<T> validator) : IValidateOptions<T>
        where T : class
    {
        public ValidateOptionsResult Validate(string? name, T options) => Detached.Wait(() => validator.ValidateAsync(name, options));
    }
}
