using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Node.Operations.Meters;
using Flotilla.Server.Metrics;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Http;

/// <summary>
/// The HTTP listener: Kestrel in front of what a process serves, without host, container or pipeline. It translates requests
/// and makes no decisions. The composition root builds, starts and stops it once.
/// </summary>
public sealed class HttpServer : IAsyncDisposable
{
    private readonly HttpServerOptions _options;
    private readonly ILoggerFactory _loggers;
    private readonly HttpApplication _application;
    private readonly Intake _intake;
    private readonly ConnectionLimit _connections;
    private readonly HttpMetrics _metrics;
    private readonly PrometheusExporter _exporter;
    private readonly CancellationTokenSource _stopping = new();
    private readonly CancellationTokenSource _disposed = new();
    private volatile Served? _served;
    private ClusterMetrics? _clusterMetrics;
    private WatchMetrics? _watchMetrics;
    private IHttpListener? _server;
    private IReadOnlyList<HostPort> _addresses = [];

    private HttpServer(HttpServerOptions options, ILoggerFactory loggers)
    {
        _options = options;
        _loggers = loggers;
        _intake = new Intake(options);

        // Before the first scrape, the callback makes the series appear that have no value yet. _metrics is assigned by then.
        _exporter = new PrometheusExporter(this, () =>
        {
            KnownSeries.Show();
            _metrics!.ShowCounters(StatusRoutes.OpenApi);
        });
        _connections = new ConnectionLimit("http", options.FileQuarters, options.MaxConnections, loggers.CreateLogger<HttpServer>());
        _metrics = new HttpMetrics(this, _intake, Listeners);
        _application = new HttpApplication(_intake, _metrics, options.Audit, loggers.CreateLogger<HttpServer>(), _stopping.Token);
    }

    /// <summary>The addresses after the start, with the real port instead of 0.</summary>
    public IReadOnlyList<HostPort> Addresses => _addresses;

    /// <summary>The connections of clients.</summary>
    public ConnectionLimit Connections => _connections;

    /// <summary>The URL of the first address after the start, without a slash at the end.</summary>
    public string Url => $"{(_options.Credentials is null ? "http" : "https")}://{_addresses[0]}";

    /// <summary>Creates the listener of a process that serves from the start. <see cref="StartAsync"/> opens it.</summary>
    /// <param name="options">Address and limits.</param>
    /// <param name="served">What it serves.</param>
    /// <param name="loggers">Loggers for the server's warnings; null for none. Requests are not logged.</param>
    public static HttpServer Build(HttpServerOptions options, Served served, ILoggerFactory? loggers = null)
    {
        var server = new HttpServer(options, loggers ?? NullLoggerFactory.Instance);
        server.Serve(served);
        return server;
    }

    /// <summary>
    /// Creates the listener of a node that may wait for its cluster, or read much data first. Until <see cref="Serve"/> it answers only
    /// probes and metrics.
    /// </summary>
    /// <param name="options">Address and limits.</param>
    /// <param name="reason">Returns why the node does not serve yet, and what to do; null if it will in a moment.</param>
    /// <param name="node">Returns what another node needs to know to add this one; null if it has a cluster.</param>
    /// <param name="hasMetrics">Whether <c>/metrics</c> is open to all.</param>
    /// <param name="loggers">Loggers for the server's warnings.</param>
    public static HttpServer BuildWaiting(
        HttpServerOptions options, Func<string?> reason, Func<WaitingDocument?> node, bool hasMetrics, ILoggerFactory loggers)
    {
        var server = new HttpServer(options, loggers);
        server._application.Answers = new WaitingRoutes(reason, node, hasMetrics ? server._exporter : null, options.Credentials)
        {
            NodeId = options.NodeId,
            PendingBootstrap = options.PendingBootstrap,
        };
        return server;
    }

    /// <summary>From now on the process serves. Call it once.</summary>
    public void Serve(Served served)
    {
        ArgumentNullException.ThrowIfNull(served);
        _served = served;
        _clusterMetrics = new ClusterMetrics(this, served.Gateway, _options.Version, _options.Credentials, _exporter);
        _watchMetrics = new WatchMetrics(this, served.Cluster.Watches);
        var services = new RouteServices(served, _options, _exporter, _loggers.CreateLogger<HttpServer>(), _stopping.Token);
        var answers = new ServedRoutes(services);
        var waitingRoutes = _application.Answers as WaitingRoutes;
        _application.Answers = answers;
        waitingRoutes?.HandOverTo(answers);
    }

    /// <summary>Opens the listener.</summary>
    /// <exception cref="NodeFailedException">The address can't be listened on; the message says why and what to do.</exception>
    public async Task StartAsync(CancellationToken cancellationToken = default)
    {
        var listen = _options.Listen;
        var port = new HttpPort(listen, _connections, _options.Loops ?? Machine.Current.SharedLoops, SetKestrelLimits, _loggers)
        {
            Tls = _options.Credentials is { } credentials
                ? new TlsConnections(credentials, SslApplicationProtocol.Http11, _loggers.CreateLogger<HttpServer>())
                : null,
            CountUnsent = disconnect => new UnsentBytes(_options.Memory, disconnect),
            Leaving = _stopping.Token,
        };
        try
        {
            var isLoopback = listen.IsLoopback || (await Acceptor.ResolveAsync(listen.Host, cancellationToken)).All(IPAddress.IsLoopback);
            _application.Browsers = new BrowserRules(isLoopback, listen.Host, _options.AllowedHosts, KnownAddresses);
            _server = await Machine.Current.ServeAsync(port, _application, cancellationToken);
            _addresses = _server.Addresses;
        }
        catch (Exception e) when (e is IOException or SocketException)
        {
            throw new NodeFailedException(Explain(e), e);
        }
    }

    /// <summary>
    /// Stops the listener gracefully. First, for a short time, each response closes its connection, so that a busy client does not lose a
    /// request to a closed connection. Then no new connections are accepted, waiting and running requests are answered, idle connections
    /// are closed, and watches are asked to use another node. Finally the remaining connections are aborted, which a client treats as an
    /// unknown outcome.
    /// </summary>
    /// <param name="grace">The time for all steps before connections are aborted.</param>
    public async Task StopAsync(TimeSpan grace)
    {
        await Machine.Current.CancelAsync(_stopping);
        if (_server is { } server)
        {
            using var timeout = new TimeLimit(grace, Machine.Current, _disposed.Token);
            await Machine.Current.Delay(_options.Farewell, timeout.Token).Quietly();
            await server.StopAsync(timeout.Token);
        }
    }

    /// <summary>Stops at once, even during <see cref="StopAsync"/>, and frees all resources.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_disposed.IsCancellationRequested)
        {
            return;
        }

        await Machine.Current.CancelAsync(_disposed);
        if (!_stopping.IsCancellationRequested)
        {
            await Machine.Current.CancelAsync(_stopping);
        }

        await (_server?.StopAsync(_disposed.Token) ?? Task.CompletedTask);
        _metrics.Dispose();
        _clusterMetrics?.Dispose();
        _watchMetrics?.Dispose();
        _exporter.Dispose();
        _stopping.Dispose();
        _disposed.Dispose();
    }

    private IEnumerable<ConnectionLimit> Listeners() => [_connections, .. _options.OtherConnections().OfType<ConnectionLimit>()];

    /// <summary>The addresses at which the console may be served: those of the known nodes and routers, and of this listener.</summary>
    private IEnumerable<HostPort> KnownAddresses()
    {
        if (_served?.Gateway.Status is { } status)
        {
            foreach (var text in status.Nodes.Select(static node => node.Http).Concat(status.Routers))
            {
                if (HostPort.TryParse(text, out var address, out _))
                {
                    yield return address;
                }
            }
        }

        foreach (var own in _addresses)
        {
            yield return own;
        }
    }

    private void SetKestrelLimits(KestrelServerLimits limits)
    {
        // Each route limits its body while it reads. The server discards the rest of a refused body for a few seconds, so that
        // the client can read the answer.
        limits.MaxRequestBodySize = null;
        limits.MinRequestBodyDataRate = new MinDataRate(bytesPerSecond: 240, _options.SlowBodyGrace);
        limits.MinResponseDataRate = new MinDataRate(bytesPerSecond: 240, TimeSpan.FromSeconds(5));

        // The request line must fit a percent-encoded key, at three characters per byte, or a value in the path of a compatibility route.
        limits.MaxRequestLineSize = Math.Max(64 << 10, (3 * _options.MaxKeyBytes) + 4096);
        limits.MaxRequestBufferSize = Math.Max(128 << 10, 2 * limits.MaxRequestLineSize);
        limits.RequestHeadersTimeout = TimeSpan.FromSeconds(15);
    }

    private string Explain(Exception exception) =>
        $"HTTP can't listen on {_options.Listen}: {ListenFailures.Describe(_options.Listen, _options.ListenFlag, exception)}";
}
