using System.Globalization;
using System.Net;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Network;
using Flotilla.Server.Console;
using Flotilla.Topology;

namespace Flotilla.Server.Http;

/// <summary>
/// Serves the console: the page with its script and style, its stream of updates, and its queries. For changes the page uses the
/// same routes as every client.
/// </summary>
internal sealed class ConsoleRoutes(RouteServices services)
{
    private const string Html = "text/html; charset=utf-8";

    private static readonly byte[] Page = Asset("index.html");
    private static readonly byte[] Script = Asset("console.js");
    private static readonly byte[] Style = Asset("console.css");

    private readonly Served _served = services.Served;
    private readonly HttpServerOptions _options = services.Options;
    private ConsoleHub? _hub;

    /// <summary>Whether a path is the page's script or style, which have no data of the cluster.</summary>
    public static bool IsAsset(ReadOnlySpan<char> path) => path is "/console/console.js" or "/console/console.css";

    /// <summary>Answers <c>/</c> and the paths under <c>/console/</c>.</summary>
    public Task Answer(HttpExchange exchange, RequestTarget target)
    {
        exchange.ResponseHeaders.CacheControl = "no-cache";
        switch (target.Path)
        {
            case "/":
                exchange.ResponseHeaders.ContentSecurityPolicy = BuildSecurityPolicy();
                exchange.ResponseHeaders["Referrer-Policy"] = "no-referrer";
                return exchange.Send(200, Html, Page);
            case "/console/console.js":
                return exchange.Send(200, "text/javascript; charset=utf-8", Script);
            case "/console/console.css":
                return exchange.Send(200, "text/css; charset=utf-8", Style);
            case "/console/events":
                return StreamEvents(exchange);
            case "/console/modes":
                return exchange.Send(200, ModeGuide.Of(_served.Gateway.Status), ConsoleJson.Default.IReadOnlyListModeChoice);
            case "/console/preview":
                return Preview(exchange, target);
            case "/console/key":
                return LocateKey(exchange, target);
            default:
                return exchange.Fail(Problems.UnknownRoute, $"There is no {target.Path.ToString()} in the console.");
        }
    }

    private async Task StreamEvents(HttpExchange exchange)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        exchange.ResponseHeaders["X-Accel-Buffering"] = "no";
        var output = await exchange.Begin(200, "text/event-stream");
        if (exchange.Verb == Verbs.Get)
        {
            var hub = LazyInitializer.EnsureInitialized(
                ref _hub, () => new ConsoleHub(_served.Gateway, _served.Cluster.Reports, services.Logger, services.Stopping));
            await hub.FollowAsync(() => Hello(exchange), output, exchange.Gone);
        }
    }

    /// <summary>
    /// The part of the stream that is specific to one browser: this process, the user, and whether the user may change the cluster. Null if
    /// access control is on and the user has lost all permissions.
    /// </summary>
    private HelloSection? Hello(HttpExchange exchange)
    {
        string? user = null;
        string? whyReadOnly;
        if (_served.Authorizer is { Mode: AuthMode.On } authorizer)
        {
            var caller = authorizer.Renew(exchange.Caller!);
            if (authorizer.Check(caller, null, "GET /console/events") is not null)
            {
                return null;
            }

            user = caller.Identity!.Value.Name;
            whyReadOnly = caller.Has(PermissionKind.Operate)
                ? null
                : $"{user} cannot change the cluster: the operate permission is missing.";
        }
        else
        {
            whyReadOnly = IsOnThisMachine(exchange) ? null
                : "This node does not authenticate users, so the console allows changes only from this machine. Use the command line.";
        }

        var status = _served.Gateway.Status;
        return new HelloSection(
            status.Node.ToString(), status.IsRouter, status.ClusterId.ToString("x16"), Wire.Peers.Release.Own.Name, ShellLine.Program,
            [.. Addresses(status)],
            whyReadOnly, user, _options.Lab.Address, whyReadOnly is null ? _options.Lab.Key : null);
    }

    /// <summary>True if the browser runs on this machine. A proxy on this machine that adds no forwarding header looks the same.</summary>
    private static bool IsOnThisMachine(HttpExchange exchange)
    {
        if (exchange.ClientAddress is not { } client || !IPAddress.IsLoopback(client.IsIPv4MappedToIPv6 ? client.MapToIPv4() : client))
        {
            return false;
        }

        var host = exchange.Headers.Host.ToString();
        var hostAndPort = host.Contains(':', StringComparison.Ordinal) ? host : host + ":80";
        var namesLoopback = HostPort.TryParse(hostAndPort, out var named, out _) && named.IsLoopback;
        return namesLoopback && !exchange.Headers.ContainsKey("Forwarded") && !exchange.Headers.ContainsKey("X-Forwarded-For");
    }

    // The HTTP addresses of all nodes, with the address of this process first.
    private IEnumerable<string> Addresses(ClusterStatus status)
    {
        var own = _options.Listen.ToString();
        return status.Nodes.Select(static node => node.Http).OfType<string>().Where(http => http != own).Prepend(own);
    }

    private string BuildSecurityPolicy()
    {
        // When this node dies, the page continues with another one. So it may connect to all nodes of the cluster, and to nothing else.
        var sources = new StringBuilder("connect-src 'self'");
        foreach (var address in Addresses(_served.Gateway.Status))
        {
            // A Content-Security-Policy can't name an IPv6 address, so such a node is allowed as "*:PORT": any host with that port.
            var isIpv6 = address[0] == '[';
            var source = isIpv6 ? $"*{address[address.LastIndexOf(':')..]}" : address;
            sources.Append(_options.Credentials is null ? " http://" : " https://").Append(source);
        }

        if (_options.Lab.Address is { } lab)
        {
            sources.Append(" http://").Append(lab); // The lab, the control server of `flotilla dev`, has no TLS.
        }

        return "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "
            + $"{sources}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
    }

    private Task Preview(HttpExchange exchange, RequestTarget target)
    {
        var (status, reported) = (_served.Gateway.Status, _served.Cluster.Reports.All);
        if (target.Query.StartsWith("remove=") && int.TryParse(
            target.Query["remove=".Length..], NumberStyles.None, CultureInfo.InvariantCulture, out var shard))
        {
            return ShardPreview.OfRemoving(status, reported, new ShardId(shard)) is { } preview
                ? exchange.Send(200, preview, ConsoleJson.Default.PreviewPart)
                : exchange.Fail(Problems.BadRequest, $"Shard {shard} can't be removed: there is no such shard, or it is the only one.");
        }

        return target.Query.StartsWith("add=")
            ? exchange.Send(200, ShardPreview.OfAdding(status, reported), ConsoleJson.Default.PreviewPart)
            : exchange.Fail(Problems.BadRequest, "Ask for /console/preview?add=1 or /console/preview?remove=SHARD.");
    }

    private Task LocateKey(HttpExchange exchange, RequestTarget target)
    {
        if (!QueryParameters.TryParse(target.Query, Parameters.Key, strict: true, out var query, out var problem))
        {
            return exchange.Fail(Problems.BadRequest, problem);
        }

        if (!PercentEncoding.TryDecode(query.Key, plusIsSpace: true, out var key) || key.Length == 0)
        {
            return exchange.Fail(Problems.BadRequest, "Give a key: /console/key?key=color");
        }

        var slot = Slot.Of(key);
        var owner = _served.Gateway.Status.Shards.FirstOrDefault(
            shard => shard.Ranges.Any(range => range.First <= slot.Value && slot.Value <= range.Last));
        string[] voters = [.. (owner?.Voters ?? []).Select(static node => node.ToString())];
        var hashedPart = Encoding.UTF8.GetString(Slot.Hashed(key));
        var location = new KeyLocation(
            Encoding.UTF8.GetString(key), hashedPart, slot.Value, owner?.Shard.Value, owner?.Leader.Value, voters);
        return exchange.Send(200, location, ConsoleJson.Default.KeyLocation);
    }

    private static byte[] Asset(string name)
    {
        using var stream = typeof(ConsoleRoutes).Assembly.GetManifestResourceStream("Console/" + name)!;
        var bytes = new byte[stream.Length];
        stream.ReadExactly(bytes);
        return bytes;
    }
}
