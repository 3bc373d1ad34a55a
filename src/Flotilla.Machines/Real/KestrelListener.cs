using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Machines.Connections;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.Options;

namespace Flotilla.Machines.Real;

/// <summary>Kestrel on the sockets of the loops, without host, container or pipeline.</summary>
internal sealed class KestrelListener(KestrelServer server) : IHttpListener
{
    private const int Attempts = 5;

    /// <inheritdoc/>
    public IReadOnlyList<HostPort> Addresses { get; } =
    [
        .. server.Features.Get<IServerAddressesFeature>()!.Addresses
            .Select(static url => new Uri(url)).Select(static uri => new HostPort(uri.Host.Trim('[', ']'), uri.Port)),
    ];

    /// <summary>See <see cref="Machine.ServeAsync"/>.</summary>
    public static async Task<IHttpListener> StartAsync<T>(HttpPort port, IHttpApplication<T> application, CancellationToken cancellation)
        where T : notnull
    {
        for (var attempt = 1; ; attempt++)
        {
            // For localhost with port 0, choose a free port here, because both loopback addresses need the same one. Another process
            // may take that port before Kestrel binds it. Only this case is retried.
            var address = IsLocalhost(port.Address) && port.Address.Port == 0 ? port.Address with { Port = FreePort() } : port.Address;
            IConnectionListenerFactory transport =
                new LimitedTransport(port.Connections, port.Loops, port.Take) { HasTls = port.Tls is not null, IsShared = port.IsHttp2 };
            var server = new KestrelServer(
                Options.Create(await OptionsAsync(port, address, cancellation)),
                port.Leaving.CanBeCanceled ? new LeavingTransport(transport, port.Leaving) : transport,
                port.Loggers);
            try
            {
                await server.StartAsync(application, cancellation);
                return new KestrelListener(server);
            }
            catch (Exception e)
            {
                await server.StopAsync(new CancellationToken(canceled: true));
                var mayBePortRace = e is IOException or SocketException && address != port.Address;
                if (!mayBePortRace || attempt == Attempts)
                {
                    throw;
                }
            }
        }
    }

    /// <inheritdoc/>
    public Task StopAsync(CancellationToken cancellation) => server.StopAsync(cancellation);

    private static bool IsLocalhost(HostPort address) => address.Host.Equals("localhost", StringComparison.OrdinalIgnoreCase);

    private static async Task<KestrelServerOptions> OptionsAsync(HttpPort port, HostPort address, CancellationToken cancellation)
    {
        // Over HTTP/2 the clients of this program name the scheme http within TLS too.
        var options = new KestrelServerOptions { AddServerHeader = false, AllowAlternateSchemes = port.IsHttp2 };
        port.Limits(options.Limits);
        if (IsLocalhost(address))
        {
            options.ListenLocalhost(address.Port, Configure); // Kestrel tolerates it if one of the two loopback addresses is missing.
            return options;
        }

        foreach (var found in await Acceptor.ResolveAsync(address.Host, cancellation))
        {
            options.Listen(found, address.Port, Configure);
        }

        return options;

        void Configure(ListenOptions listen)
        {
            listen.Protocols = port.IsHttp2 ? HttpProtocols.Http2 : HttpProtocols.Http1;
            port.Tls?.Use(listen);
        }
    }

    private static int FreePort()
    {
        using var probe = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        probe.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        return ((IPEndPoint)probe.LocalEndPoint!).Port;
    }
}
