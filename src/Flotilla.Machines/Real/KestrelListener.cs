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

/// <summary>Runs Kestrel on the sockets of the event loops, without ASP.NET Core's host, services or middleware.</summary>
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
            var choosesPort = IsLocalhost(port.Address) && port.Address.Port == 0;
            var address = choosesPort ? port.Address with { Port = FreePort() } : port.Address;
            var options = await OptionsAsync(port, address, cancellation);
            var server = new KestrelServer(Options.Create(options), TransportOf(port), port.Loggers);
            try
            {
                await server.StartAsync(application, cancellation);
                return new KestrelListener(server);
            }
            catch (Exception e)
            {
                await server.StopAsync(new CancellationToken(canceled: true));
                var mayBePortRace = choosesPort && e is IOException or SocketException;
                if (!mayBePortRace || attempt == Attempts)
                {
                    throw;
                }
            }
        }
    }

    /// <inheritdoc/>
    public Task StopAsync(CancellationToken cancellation) => server.StopAsync(cancellation);

    private static IConnectionListenerFactory TransportOf(HttpPort port)
    {
        var transport = new LimitedTransport(port.Connections, port.Loops, port.Take)
        {
            HasTls = port.Tls is not null,
            IsShared = port.IsHttp2,
            CountUnsent = port.CountUnsent,
        };
        return port.Leaving.CanBeCanceled ? new LeavingTransport(transport, port.Leaving) : transport;
    }

    private static bool IsLocalhost(HostPort address) => address.Host.Equals("localhost", StringComparison.OrdinalIgnoreCase);

    private static async Task<KestrelServerOptions> OptionsAsync(HttpPort port, HostPort address, CancellationToken cancellation)
    {
        // Over HTTP/2, Flotilla's own clients send the scheme "http" even on a TLS connection, which Kestrel would refuse by default.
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
