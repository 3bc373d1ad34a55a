using System.Collections.Concurrent;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Machines;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Real;
using Flotilla.Machines.Sockets;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Testing.Servers;

/// <summary>Ports and listeners on loopback. The system chooses each port, so no two tests share one.</summary>
internal static class Loopback
{
    private static readonly ConcurrentBag<Socket> Reserved = [];

    /// <summary>An address that refuses connections.</summary>
    public static HostPort Closed { get; } = new("127.0.0.1", ReservePort());

    /// <summary>
    /// A port for a server that must know it before it starts. It stays bound without listening, so the system gives it to nobody else.
    /// A server that names it can listen there, since both have <c>SO_REUSEADDR</c>. Only Linux allows that, so on other
    /// systems the port is merely free.
    /// </summary>
    public static int ReservePort()
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        var port = ((IPEndPoint)socket.LocalEndPoint!).Port;
        if (OperatingSystem.IsLinux())
        {
            Reserved.Add(socket);
        }
        else
        {
            socket.Dispose();
        }

        return port;
    }

    /// <summary>A server of HTTP that is not started yet; with TLS as the nodes do it.</summary>
    public static WebApplication Server(Credentials? tls)
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.WebHost.UseKestrelCore();
        if (tls is not null)
        {
            var limit = new ConnectionLimit("http", 1, 1000, NullLogger.Instance);
            builder.Services.AddSingleton<IConnectionListenerFactory>(
                new LimitedTransport(limit, Machine.Current.SharedLoops) { HasTls = true });
        }

        builder.WebHost.ConfigureKestrel(kestrel => kestrel.Listen(IPAddress.Loopback, 0, listen =>
        {
            if (tls is not null)
            {
                listen.Protocols = HttpProtocols.Http1;
                new TlsConnections(tls, SslApplicationProtocol.Http11, NullLogger.Instance).Use(listen);
            }
        }));
        return builder.Build();
    }
}
