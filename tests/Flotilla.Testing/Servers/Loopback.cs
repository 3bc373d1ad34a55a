using System.Net;
using System.Net.Security;
using Flotilla.Contracts.Security;
using Flotilla.Wire.Connections;
using Flotilla.Wire.Sockets;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Testing.Servers;

/// <summary>The listeners of fake servers.</summary>
internal static class Loopback
{
    /// <summary>Listens on loopback; with TLS as the nodes do it.</summary>
    public static void Listen(WebApplicationBuilder builder, int port, Credentials? tls)
    {
        if (tls is not null)
        {
            var limit = new ConnectionLimit("http", 1, 1000, NullLogger.Instance);
            builder.Services.AddSingleton<IConnectionListenerFactory>(new LimitedTransport(limit, EventLoops.Shared) { HasTls = true });
        }

        builder.WebHost.ConfigureKestrel(kestrel => kestrel.Listen(IPAddress.Loopback, port, listen =>
        {
            if (tls is not null)
            {
                listen.Protocols = HttpProtocols.Http1;
                new TlsConnections(tls, SslApplicationProtocol.Http11, NullLogger.Instance).Use(listen);
            }
        }));
    }
}
