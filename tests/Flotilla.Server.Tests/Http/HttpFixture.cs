using System.Net;
using System.Net.Sockets;
using System.Text;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Machines;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Node.Gateways;
using Flotilla.Node.Operations.Meters;
using Flotilla.Server.Http;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Http;

/// <summary>An HTTP server on a free port with a fake gateway. Tests send requests with HttpClient or as raw bytes.</summary>
internal sealed class HttpFixture : IAsyncDisposable
{
    private HttpFixture(HttpServer door, FakeGateway gateway, FakeChanges changes)
    {
        Door = door;
        Gateway = gateway;
        Changes = changes;
        var timeout = TimeSpan.FromSeconds(30);
        var handler = Machine.Current.HttpHandler(new SocketsHttpHandler(), timeout);
        Client = new HttpClient(handler) { BaseAddress = new Uri(door.Url), Timeout = timeout };
    }

    private static HttpServerOptions Options => new() { Listen = new HostPort("127.0.0.1", 0), Version = "1.2.3" };

    public HttpServer Door { get; }

    public FakeGateway Gateway { get; }

    public FakeChanges Changes { get; }

    public HttpClient Client { get; }

    public static async Task<HttpFixture> StartAsync(
        Func<HttpServerOptions, HttpServerOptions>? change = null, FakeGateway? gateway = null,
        Authorizer? authorizer = null, UserChanges? users = null,
        IReports? reports = null, ILoggerFactory? loggers = null, IWatches? watches = null, IBulkReads? bulkReads = null)
    {
        gateway ??= new FakeGateway();
        var changes = new FakeChanges();
        var cluster = FakeCluster.Services();
        cluster = cluster with
        {
            Changes = changes,
            Users = users ?? cluster.Users,
            Reports = reports ?? cluster.Reports,
            Watches = watches ?? cluster.Watches,
        };
        var served = new Served(gateway, authorizer, cluster) { BulkReads = bulkReads };
        var door = HttpServer.Build(change?.Invoke(Options) ?? Options, served, loggers);
        await door.StartAsync(TestContext.Current.CancellationToken);
        return new HttpFixture(door, gateway, changes);
    }

    /// <summary>A node that waits for its cluster, until <see cref="Join"/>.</summary>
    public static async Task<HttpFixture> StartWaitingAsync(Func<string?> reason)
    {
        var door = HttpServer.BuildWaiting(
            Options, reason, static () => new WaitingDocument("n4", "127.0.0.1:50054", 7), hasMetrics: true, NullLoggerFactory.Instance);
        await door.StartAsync(TestContext.Current.CancellationToken);
        return new HttpFixture(door, new FakeGateway(), new FakeChanges());
    }

    public void Join() => Door.Serve(new Served(Gateway, cluster: FakeCluster.Services()));

    public async ValueTask DisposeAsync()
    {
        Client.Dispose();
        await Door.DisposeAsync();
    }

    /// <summary>Sends a request and reads the whole answer. The body is JSON unless a type is given.</summary>
    public async Task<Reply> SendAsync(
        string method, string target, string? json = null, byte[]? bytes = null, params (string Name, string Value)[] headers)
    {
        using var request = new HttpRequestMessage(
            new HttpMethod(method),
            new Uri(Door.Url + target, new UriCreationOptions { DangerousDisablePathAndQueryCanonicalization = true }));
        if (json is not null)
        {
            request.Content = new StringContent(json, Encoding.UTF8, "application/json");
        }
        else if (bytes is not null)
        {
            request.Content = new ByteArrayContent(bytes);
            request.Content.Headers.ContentType = new("application/octet-stream");
        }

        foreach (var (name, value) in headers)
        {
            if (!request.Headers.TryAddWithoutValidation(name, value))
            {
                request.Content!.Headers.TryAddWithoutValidation(name, value);
            }
        }

        using var response = await Client.SendAsync(request, TestContext.Current.CancellationToken);
        var reply = await Reply.ReadAsync(response);
        if (Gateway.IsStore)
        {
            Assert.Null(OpenApi.Missing(method, target, reply));
        }

        return reply;
    }

    public Task<Reply> GetAsync(string target, params (string Name, string Value)[] headers) => SendAsync("GET", target, headers: headers);

    public Task<Reply> PutAsync(string target, string value, params (string Name, string Value)[] headers) =>
        SendAsync("PUT", target, JsonSerializer.Serialize(new { value }), headers: headers);

    /// <summary>Polls until <c>/metrics</c> has a line. Kestrel ends a request after its client has the answer, or has left.</summary>
    public Task ShowsMetricAsync(string line) =>
        Eventually.IsTrueAsync(async () => (await GetAsync("/metrics")).Text.Contains($"{line}\n", StringComparison.Ordinal), line);

    /// <summary>Sends bytes on a new connection, and reads until the server closes it or <paramref name="until"/> has arrived.</summary>
    public async Task<string> RawAsync(string request, string? until = null)
    {
        using var client = await ConnectAsync();
        await client.GetStream().WriteAsync(Encoding.Latin1.GetBytes(request), TestContext.Current.CancellationToken);
        return await ReadAsync(client, until);
    }

    public async Task<TcpClient> ConnectAsync()
    {
        var client = new TcpClient();
        await client.ConnectAsync(IPAddress.Loopback, Door.Addresses[0].Port, TestContext.Current.CancellationToken);
        return client;
    }

    public static async Task<string> ReadAsync(TcpClient client, string? until = null)
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(TestContext.Current.CancellationToken);
        deadline.CancelAfter(TimeSpan.FromSeconds(20));
        var text = new StringBuilder();
        var buffer = new byte[16 << 10];
        while (until is null || !text.ToString().Contains(until, StringComparison.Ordinal))
        {
            int read;
            try
            {
                read = await client.GetStream().ReadAsync(buffer, deadline.Token);
            }
            catch (IOException)
            {
                break;
            }

            if (read == 0)
            {
                break;
            }

            text.Append(Encoding.Latin1.GetString(buffer, 0, read));
        }

        return text.ToString();
    }
}

/// <summary>A whole answer.</summary>
internal sealed record Reply(int Status, string? Type, byte[] Bytes, HttpResponseMessage Message)
{
    public string Text => Encoding.UTF8.GetString(Bytes);

    public JsonElement Json => JsonDocument.Parse(Bytes).RootElement;

    public string? ETag => Message.Headers.TryGetValues("ETag", out var values) ? values.Single() : null;

    public static async Task<Reply> ReadAsync(HttpResponseMessage response) =>
        new(
            (int)response.StatusCode,
            response.Content.Headers.ContentType?.MediaType,
            await response.Content.ReadAsByteArrayAsync(TestContext.Current.CancellationToken),
            response);

    public string? Of(string property) => Json.TryGetProperty(property, out var value) ? value.ToString() : null;

    /// <summary>Asserts that the answer is a problem with this code, and returns its detail.</summary>
    public string IsProblem(int status, string code)
    {
        Assert.Equal((status, "application/problem+json", code), (Status, Type, Of("code")));
        Assert.Equal(status, Json.GetProperty("status").GetInt32());
        Assert.Equal("urn:flotilla:problem:" + code, Of("type"));
        Assert.False(string.IsNullOrEmpty(Of("title")));
        return Of("detail")!;
    }
}
