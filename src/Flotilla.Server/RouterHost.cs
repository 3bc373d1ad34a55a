using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Http;
using Flotilla.Shards.Hosting;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>Builds a router: a gateway without replicas, behind the HTTP listener.</summary>
public sealed class RouterHost : IAsyncDisposable
{
    private readonly RouterShell _shell;
    private readonly HttpServer _http;
    private readonly ProcessSecurity _security;

    private RouterHost(RouterShell shell, HttpServer http, ProcessSecurity security)
    {
        _security = security;
        _shell = shell;
        _http = http;
    }

    /// <summary>The router's gateway, for callers in this process.</summary>
    public IGateway Gateway => _shell.Gateway;

    /// <summary>Users and permissions, for callers in this process.</summary>
    public IAccess Access => _shell.Access;

    /// <summary>Carries out the commands of operators.</summary>
    public IClusterChanges Changes => _shell.Changes;

    /// <summary>Watches, for callers in this process.</summary>
    public IWatches Watches => _shell.Watches;

    /// <summary>The HTTP address.</summary>
    public HostPort Http => _http.Addresses[0];

    /// <summary>Starts a router. Returns when the listener is open, even if no node has answered yet.</summary>
    /// <exception cref="NodeFailedException">The router can't start; the message says why and what to do.</exception>
    public static async Task<RouterHost> StartAsync(RouterOptions options, ILoggerFactory loggers, CancellationToken cancellation = default)
    {
        ArgumentNullException.ThrowIfNull(options);
        var shell = new RouterShell(options, loggers);
        var security = new ProcessSecurity(options, options.AuditLog, shell.Problems, loggers);
        shell.Problems.Register(Obstacles.SourceOf("writing the log", () => (loggers as TextLoggerFactory)?.Problem));
        var httpOptions = new HttpServerOptions
        {
            Listen = options.Listen,
            ListenFlag = options.ListenFlag,
            Credentials = options.Credentials,
            Audit = security.Audit,
            AllowedHosts = options.AllowedHosts,

            // The nodes' --max-key and --max-value decide. Their replicas check each write.
            MaxKeyBytes = ReplicaOptions.LongestKeyBytes,
            MaxValueBytes = ReplicaOptions.LongestValueBytes,
            Memory = new(MemoryBudget.OfProcess.RequestBytes),
            Lab = options.Lab,
        };
        var http = HttpServer.Build(httpOptions, security.CreateServices(shell), loggers);
        shell.Problems.Register(Obstacles.SourceOf("accepting new connections", () => http.Connections.Problem));
        try
        {
            await http.StartAsync(cancellation);
        }
        catch
        {
            await http.DisposeAsync();
            await shell.DisposeAsync();
            throw;
        }

        if (!options.Listen.IsLoopback)
        {
            var check = new AddressCheck(loggers.CreateLogger("Flotilla.Router"), Machine.Current.ResolveAsync);
            await check.CheckAsync(options.ListenFlag, options.Listen, options.Nodes, cancellation);
        }

        shell.Start();
        return new RouterHost(shell, http, security);
    }

    /// <summary>Stops gracefully: keeps answering requests for up to a second.</summary>
    public async Task StopAsync()
    {
        await _http.StopAsync(TimeSpan.FromSeconds(1));
        await DisposeAsync();
    }

    /// <summary>Stops at once.</summary>
    public async ValueTask DisposeAsync()
    {
        await _http.DisposeAsync();
        await _shell.DisposeAsync();
        _security.Dispose();
    }
}
