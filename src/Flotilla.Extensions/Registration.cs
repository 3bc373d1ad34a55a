using System.Collections.Concurrent;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Extensions;

/// <summary>An application's connection, and what it is used for. The queues are thread-safe.</summary>
/// <param name="connection">The connection string or its name.</param>
/// <param name="services">The application's services.</param>
internal sealed class Registration(string connection, IServiceCollection services)
{
    public string Connection => connection;

    public IServiceCollection Services => services;

    /// <summary>The application's prefix, which is placed before the prefix of each feature.</summary>
    public string Prefix { get; set; } = "";

    /// <summary>Returns the token; null if the connection string names the user.</summary>
    public Func<string>? Token { get; set; }

    /// <summary>The configuration, if the application was given by its builder.</summary>
    public IConfigurationManager? Configuration { get; set; }

    /// <summary>Settings were read with <see cref="Prefix"/> and <see cref="Token"/>, so these must stay.</summary>
    public bool HasReadSettings { get; set; }

    /// <summary>The names of the features that need ordered writes.</summary>
    public ConcurrentQueue<string> Ordered { get; } = [];

    /// <summary>The prefixes that the application must be able to read.</summary>
    public ConcurrentQueue<string> Prefixes { get; } = [];

    /// <summary>Each function sends the writes that a cache has queued. They run when the application has stopped.</summary>
    public ConcurrentQueue<Func<CancellationToken, Task>> Flushes { get; } = [];

    /// <summary>The watches that exist so far.</summary>
    public ConcurrentQueue<EndlessWatch> Watches { get; } = [];

    /// <summary>Each function returns a present problem of the workers for the health check, or null.</summary>
    public ConcurrentQueue<Func<string?>> Problems { get; } = [];

    /// <summary>The providers of live settings, once the application has started.</summary>
    public ConcurrentQueue<FlotillaConfigurationProvider> Settings { get; } = [];
}
