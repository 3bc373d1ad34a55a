using System.Net.Security;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Sockets;
using Flotilla.Wire.Rpc.Streams;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Abstractions;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Wire.Rpc;

/// <summary>
/// A server for <see cref="RpcServices"/> only: Kestrel without host, routing and middleware. So it has limits of its own, and a
/// call passes through fewer layers.
/// </summary>
public sealed class RpcListener : IAsyncDisposable
{
    private readonly IHttpListener _server;
    private readonly Application _application;
    private readonly StreamListener _streams;

    private RpcListener(IHttpListener server, Application application, StreamListener streams, ConnectionLimit connections)
    {
        _server = server;
        _application = application;
        _streams = streams;
        Connections = connections;
    }

    /// <summary>The limit on its connections.</summary>
    public ConnectionLimit Connections { get; }

    /// <summary>The port; if 0 was requested, the one that the system chose.</summary>
    public int Port => _server.Addresses[0].Port;

    /// <summary>Starts a server.</summary>
    /// <param name="address">The address. <c>localhost</c> means both loopback addresses; port 0 means any free port.</param>
    /// <param name="services">The services; all must be registered before.</param>
    /// <param name="loggers">Where Kestrel logs; null for nowhere.</param>
    /// <param name="credentials">What the server shows and trusts; null for no TLS.</param>
    /// <param name="maxConnections">How many connections it may have, if this process may open enough files.</param>
    /// <param name="loops">The loops for the sockets; null for the shared ones.</param>
    /// <param name="countUnsent">Counts the memory of connections whose clients do not read; null if nothing does.</param>
    /// <param name="cancellation">Cancels the start.</param>
    /// <exception cref="IOException">The port is in use.</exception>
    /// <exception cref="System.Net.Sockets.SocketException">The name is unknown, or the address does not belong to this
    /// machine.</exception>
    public static async Task<RpcListener> StartAsync(
        HostPort address,
        RpcServices services,
        ILoggerFactory? loggers = null,
        Credentials? credentials = null,
        int maxConnections = RpcKestrel.MaxConnections,
        EventLoops? loops = null,
        CountUnsent? countUnsent = null,
        CancellationToken cancellation = default)
    {
        ArgumentNullException.ThrowIfNull(services);
        loggers ??= NullLoggerFactory.Instance;
        loops ??= Machine.Current.SharedLoops;
        var log = loggers.CreateLogger<RpcListener>();
        var limit = new ConnectionLimit("rpc", 1, maxConnections, log);
        var application = new Application { Services = services };
        var streams = new StreamListener((path, stream) => application.Services.ServeAsync(path, stream), credentials, loops, log);
        var http1Requests = new StrayRequests(services.Http1Answer, loops);
        var port = new HttpPort(address, limit, loops, RpcKestrel.Configure, loggers)
        {
            IsHttp2 = true,
            CountUnsent = countUnsent,
            Tls = credentials is null ? null : new TlsConnections(credentials, SslApplicationProtocol.Http2, log),

            // Streams of other nodes, and HTTP/1.1 requests that were sent here by mistake, are taken over before Kestrel sees them.
            Take = accepted => streams.TryTake(accepted) || http1Requests.TryTake(accepted),
        };
        return new RpcListener(await Machine.Current.ServeAsync(port, application, cancellation), application, streams, limit);
    }

    /// <summary>Serves these services instead, from the next call on.</summary>
    public void Serve(RpcServices services) => _application.Services = services;

    /// <summary>
    /// Stops listening. Calls under way may end until <paramref name="cancellation"/>; then their connections are closed.
    /// </summary>
    public Task StopAsync(CancellationToken cancellation) =>
        Task.WhenAll(_server.StopAsync(cancellation), _streams.StopAsync(cancellation));

    /// <summary>Stops at once and closes all connections.</summary>
    public async ValueTask DisposeAsync() => await StopAsync(new CancellationToken(canceled: true));

    /// <summary>Passes each request to the services. Kestrel pools its stream objects, so the context of each is reused too.</summary>
    private sealed class Application : IHttpApplication<DefaultHttpContext>
    {
        private volatile RpcServices? _services;

        public RpcServices Services
        {
            get => _services!;
            set => _services = value;
        }

        public DefaultHttpContext CreateContext(IFeatureCollection contextFeatures)
        {
            if (contextFeatures is not IHostContextContainer<DefaultHttpContext> container)
            {
                return new DefaultHttpContext(contextFeatures);
            }

            var context = container.HostContext ??= new DefaultHttpContext();
            context.Initialize(contextFeatures);
            return context;
        }

        public Task ProcessRequestAsync(DefaultHttpContext context)
        {
            // If the connection has just been closed, the request is not executed, because nobody would get the answer.
            if (context.Features.Get<OpenConnection>() is { } connection && !connection.TryBegin())
            {
                context.Abort();
                return Task.CompletedTask;
            }

            return Services.InvokeAsync(context);
        }

        public void DisposeContext(DefaultHttpContext context, Exception? exception)
        {
            context.Features.Get<OpenConnection>()?.End();
            context.Uninitialize();
        }
    }
}
