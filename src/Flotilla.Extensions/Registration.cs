using System.Collections.Concurrent;

namespace Flotilla.Extensions;

/// <summary>What an application uses its connection for, as the health check needs to know it. Thread-safe.</summary>
/// <param name="connection">The connection string or its name.</param>
internal sealed class HealthTargets(string connection)
{
    public string Connection => connection;

    /// <summary>The uses that need one order of all writes.</summary>
    public ConcurrentQueue<string> Ordered { get; } = [];

    /// <summary>The prefixes that the application must be able to read.</summary>
    public ConcurrentQueue<string> Prefixes { get; } = [];

    /// <summary>The watches that exist so far.</summary>
    public ConcurrentQueue<EndlessWatch> Watches { get; } = [];
}
