using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions.Tests.Contracts;

/// <summary>Tests of an interface. A derived class says who implements it.</summary>
public abstract class Contract<T> : IDisposable
    where T : notnull
{
    private readonly List<ServiceProvider> _apps = [];

    protected static TimeSpan Hour => TimeSpan.FromHours(1);

    /// <summary>The prefix of this test's keys.</summary>
    protected string Own { get; } = SharedCluster.NewPrefix();

    public void Dispose()
    {
        _apps.ForEach(static app => app.Dispose());
        GC.SuppressFinalize(this);
    }

    protected abstract void Add(IServiceCollection services);

    /// <summary>The service of a new application, which stands for a process.</summary>
    protected T Process(Action<IServiceCollection>? more = null)
    {
        var services = new ServiceCollection().AddLogging();
        Add(services);
        more?.Invoke(services);
        _apps.Add(services.BuildServiceProvider());
        return _apps[^1].GetRequiredService<T>();
    }
}
