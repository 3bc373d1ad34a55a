using System.Globalization;
using System.Net;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using Flotilla.Contracts;
using Flotilla.Server.Http;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace Flotilla.Cli.Lab;

/// <summary>
/// Serves the lab to the console's page, on its own loopback port because any node may be down. It applies the nodes' rules for browsers
/// (<see cref="BrowserRules"/>): only pages of this cluster may use it. If the nodes check permissions, the lab requires a bearer token.
/// The nodes give this token to users with the <c>operate</c> permission.
/// </summary>
internal sealed class LabServer : IAsyncDisposable
{
    private static readonly TimeSpan EventInterval = TimeSpan.FromMilliseconds(500);

    private readonly ChaosLab _lab;
    private readonly LabClients _clients;
    private readonly BrowserRules _rules;
    private readonly WebApplication _server;

    private LabServer(
        ChaosLab lab, LabClients clients, Func<IEnumerable<HostPort>> consoleAddresses, IReadOnlyList<HostPort> allowedHosts,
        bool isSecure)
    {
        Key = isSecure ? RandomNumberGenerator.GetHexString(32, lowercase: true) : null;
        _lab = lab;
        _clients = clients;
        _rules = new BrowserRules(isLoopback: true, "localhost", allowedHosts, consoleAddresses);

        // The empty builder reads no settings file and no variables of the folder where it starts.
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(static kestrel => kestrel.Listen(IPAddress.Loopback, 0));
        _server = builder.Build();
        _server.Run(AnswerAsync);
    }

    /// <summary>The address of the lab.</summary>
    public HostPort Address { get; private set; }

    /// <summary>The bearer token that every request must present; null if none is required.</summary>
    public string? Key { get; }

    /// <summary>Starts to listen.</summary>
    /// <param name="lab">The lab.</param>
    /// <param name="clients">The clients that increment counters.</param>
    /// <param name="consoleAddresses">The addresses where the nodes and the router serve the console.</param>
    /// <param name="allowedHosts">Other host names for them: <c>--allowed-hosts</c>.</param>
    /// <param name="isSecure">Whether the nodes check permissions.</param>
    public static async Task<LabServer> StartAsync(
        ChaosLab lab, LabClients clients, Func<IEnumerable<HostPort>> consoleAddresses, IReadOnlyList<HostPort> allowedHosts,
        bool isSecure)
    {
        var server = new LabServer(lab, clients, consoleAddresses, allowedHosts, isSecure);
        await server._server.StartAsync();
        var url = new Uri(server._server.Services.GetRequiredService<IServer>().Features.Get<IServerAddressesFeature>()!.Addresses.First());
        server.Address = new HostPort(url.Host, url.Port);
        return server;
    }

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => _server.DisposeAsync();

    private async Task AnswerAsync(HttpContext context)
    {
        var request = context.Request;
        var response = context.Response;
        var headers = request.Headers;
        var verdict = _rules.Judge(
            new BrowserRequest(request.Method, IsPage: false, headers.Host)
            {
                Site = headers["Sec-Fetch-Site"],
                Mode = headers["Sec-Fetch-Mode"],
                Origin = headers.Origin,
                Referer = headers.Referer,
                AsksFor = headers.AccessControlRequestMethod,
            },
            out var reason);
        response.Headers.Vary = "Origin";
        if (verdict is BrowserVerdict.PassToPage or BrowserVerdict.Preflight)
        {
            response.Headers.AccessControlAllowOrigin = headers.Origin;
            response.Headers.AccessControlAllowMethods = "GET, POST";
            response.Headers.AccessControlAllowHeaders = "Authorization";
        }

        if (verdict == BrowserVerdict.Refuse)
        {
            await SayAsync(response, 403, reason);
        }
        else if (verdict == BrowserVerdict.Preflight)
        {
            response.StatusCode = 204;
        }
        else if (Key is not null && !IsAuthenticated(headers.Authorization.ToString()))
        {
            response.Headers.WWWAuthenticate = "Bearer";
            await SayAsync(
                response, 401, "Nothing was done. Open the lab in the console, as a user with the operate permission. That page also shows "
                + "the equivalent terminal commands.");
        }
        else if (request.Path == "/lab/events" && HttpMethods.IsGet(request.Method))
        {
            await StreamAsync(response, context.RequestAborted);
        }
        else if (request.Path.StartsWithSegments("/lab", StringComparison.Ordinal, out var action) && HttpMethods.IsPost(request.Method))
        {
            var problem = Apply(action, request.Query);
            await SayAsync(response, problem is null ? 200 : 400, problem ?? "Done.");
        }
        else
        {
            await SayAsync(
                response, 404,
                "The lab has GET /lab/events, POST /lab/clients?count=N, "
                + "and POST /lab/kill, pause, resume, restart, cut and heal, each with ?node=NAME or ?zone=NAME.");
        }
    }

    /// <summary>Runs the action of a POST request. Returns null, or why that is not possible.</summary>
    private string? Apply(PathString action, IQueryCollection query)
    {
        if (action == "/clients")
        {
            return SetClients(query["count"]);
        }

        var name = action.Value!.TrimStart('/');
        return query.TryGetValue("zone", out var zone) ? _lab.DoInZone(name, zone.ToString()) : _lab.Do(name, query["node"].ToString());
    }

    private bool IsAuthenticated(string authorization) =>
        CryptographicOperations.FixedTimeEquals(Encoding.UTF8.GetBytes(authorization), Encoding.UTF8.GetBytes($"Bearer {Key}"));

    private string? SetClients(string? text)
    {
        if (!int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var count) || count > LabClients.MaxCount)
        {
            return $"count must be a number from 0 to {LabClients.MaxCount}.";
        }

        _clients.SetCount(count);
        return null;
    }

    private async Task StreamAsync(HttpResponse response, CancellationToken aborted)
    {
        response.ContentType = "text/event-stream";
        response.Headers.CacheControl = "no-store";
        using var timer = new PeriodicTimer(EventInterval, _clients.Time);
        try
        {
            do
            {
                await response.Body.WriteAsync("event: lab\ndata: "u8.ToArray(), aborted);
                await response.Body.WriteAsync(JsonSerializer.SerializeToUtf8Bytes(_lab.Read(), LabJson.Default.LabState), aborted);
                await response.Body.WriteAsync("\n\n"u8.ToArray(), aborted);
                await response.Body.FlushAsync(aborted);
            }
            while (await timer.WaitForNextTickAsync(aborted));
        }
        catch (OperationCanceledException)
        {
            // The page was closed, or the cluster stops.
        }
    }

    private static Task SayAsync(HttpResponse response, int status, string text)
    {
        response.StatusCode = status;
        response.ContentType = "text/plain; charset=utf-8";
        return response.Body.WriteAsync(Encoding.UTF8.GetBytes(text + "\n")).AsTask();
    }
}

/// <summary>JSON of the lab.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(LabState))]
internal sealed partial class LabJson : JsonSerializerContext;
