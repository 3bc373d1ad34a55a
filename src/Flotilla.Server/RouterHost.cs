using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Access;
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
    private readonly AuditLog? _audit;

    private RouterHost(RouterShell shell, HttpServer http, AuditLog? audit)
    {
        _audit = audit;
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
        var security = loggers.CreateLogger("Flotilla.Security");
        var audit = options.Auth.Mode == AuthMode.Off ? null : new AuditLog(options.AuditLog, security);
        shell.Problems.Register(Obstacles.SourceOf("writing the audit log", () => audit?.Problem));
        shell.Problems.Register(Obstacles.SourceOf("writing the log", () => (loggers as TextLoggerFactory)?.Problem));
        if (options.Credentials is { } credentials)
        {
            credentials.Complain = security.CertificatesStay;
            credentials.Refused = audit is null ? null : audit.Refuse;
            credentials.Revocations = Revocations.By(shell.Access);
        }

        var authorizer = audit is null ? null : new Authorizer(options.Auth, shell.Access, audit, shell.Gateway.Clock);
        authorizer?.Start();
        var httpOptions = new HttpServerOptions
        {
            Listen = options.Listen,
            ListenFlag = options.ListenFlag,
            Credentials = options.Credentials,
            Audit = audit,
            AllowedHosts = options.AllowedHosts,

            // The nodes' --max-key and --max-value decide. Their replicas check each write.
            MaxKeyBytes = ReplicaOptions.LongestKeyBytes,
            MaxValueBytes = ReplicaOptions.LongestValueBytes,
            Memory = new(MemoryBudget.OfProcess.RequestBytes),
            Lab = options.Lab,
        };
        var users = new UserChanges(shell.Access, shell.Gateway.Clock);
        var cluster = new ClusterServices(shell.Watches, shell.Changes, shell.BackupSnapshots, users, shell.Reports, shell.Inquiries);
        var served = new Served(shell.Gateway, authorizer, cluster, loggers)
        {
            Traffic = { Slow = { ThresholdMicros = (long)options.SlowRequest.TotalMicroseconds } },
        };
        var http = HttpServer.Build(httpOptions, served, loggers);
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
        return new RouterHost(shell, http, audit);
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
        _audit?.Dispose();
    }
}
