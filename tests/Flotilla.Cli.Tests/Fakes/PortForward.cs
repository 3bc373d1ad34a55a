using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Flotilla.Cli.Tests.Fakes;

/// <summary>
/// A port forward to the first node of a cluster. The other nodes' addresses, as that node reports them, can't be reached from
/// here. With TLS it lets only those through who send <see cref="Token"/>.
/// </summary>
internal sealed class PortForward : IAsyncDisposable
{
    private const string Token = "ann.secret";

    private readonly HttpClient _node = new(new SocketsHttpHandler { UseProxy = false }) { Timeout = Timeout.InfiniteTimeSpan };
    private readonly WebApplication _app;
    private readonly RealCluster _cluster;

    private PortForward(WebApplication app, RealCluster cluster) => (_app, _cluster) = (app, cluster);

    /// <summary>The environment of a user of the port forward.</summary>
    public Env Env { get; private set; } = [];

    /// <summary>Called with the path of each request that the node has answered. True loses the answer.</summary>
    public Func<string, Task<bool>> Loses { get; set; } = static _ => Task.FromResult(false);

    public static async Task<PortForward> StartAsync(RealCluster cluster, TestCertificates? tls = null)
    {
        var forward = new PortForward(Loopback.Server(tls?.NodeCredentials()), cluster);
        forward._app.Run(context =>
        {
            var isKnown = tls is null || context.Request.Headers.Authorization == $"Bearer {Token}" || context.Request.Path == "/livez";
            context.Response.StatusCode = isKnown ? 200 : 401;
            return isKnown ? forward.PassOnAsync(context) : Task.CompletedTask;
        });
        await forward._app.StartAsync(TestContext.Current.CancellationToken);
        forward.Env = Env.Real(forward._app.Urls.First());
        if (tls is not null)
        {
            var token = Path.Combine(Terminal.TempDir(), "ann.token");
            await File.WriteAllTextAsync(token, Token, TestContext.Current.CancellationToken);
            forward.Env["FLOTILLA_TOKEN_FILE"] = token;
            forward.Env["FLOTILLA_CERT"] = tls.User("ann");
            forward.Env["FLOTILLA_CA"] = tls.AuthorityFile;
        }

        return forward;
    }

    public async ValueTask DisposeAsync()
    {
        await _app.DisposeAsync();
        _node.Dispose();
    }

    private async Task PassOnAsync(HttpContext context)
    {
        var target = context.Features.Get<IHttpRequestFeature>()!.RawTarget;
        var asItIs = new UriCreationOptions { DangerousDisablePathAndQueryCanonicalization = true };
        var at = new Uri($"http://{_cluster.Nodes[0].Http}{target}", asItIs);
        using var request = new HttpRequestMessage(new HttpMethod(context.Request.Method), at);
        if (context.Request.ContentLength is not null)
        {
            request.Content = new StreamContent(context.Request.Body);
        }

        foreach (var (name, value) in context.Request.Headers.Where(static header => header.Key != "Host"))
        {
            _ = request.Headers.TryAddWithoutValidation(name, [.. value])
                || request.Content?.Headers.TryAddWithoutValidation(name, [.. value]) == true;
        }

        using var answer = await _node.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, context.RequestAborted);
        if (await Loses(context.Request.Path))
        {
            context.Abort();
            return;
        }

        context.Response.StatusCode = (int)answer.StatusCode;
        foreach (var (name, value) in answer.Headers.Concat(answer.Content.Headers))
        {
            if (name is "ETag" or "Content-Type" or "Retry-After")
            {
                context.Response.Headers[name] = value.ToArray();
            }
        }

        if (answer.Content.Headers.ContentType?.MediaType is "application/json" or "application/problem+json")
        {
            var json = await answer.Content.ReadAsStringAsync(context.RequestAborted);
            await context.Response.WriteAsync(Moved(json), context.RequestAborted);
        }
        else
        {
            await context.Response.StartAsync(context.RequestAborted);
            await answer.Content.CopyToAsync(context.Response.Body, context.RequestAborted);
        }
    }

    private string Moved(string json) => _cluster.Nodes.Aggregate(
        json, static (text, node) => text.Replace($"\"{node.Http}\"", $"\"{Loopback.Closed}\"", StringComparison.Ordinal));
}
