using System.Text.Json.Nodes;
using Flotilla.Contracts;
using Flotilla.Linearizability;
using Flotilla.Machines;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>The end of an HTTP request.</summary>
/// <param name="Status">The status, or <see cref="NotSent"/> or <see cref="Lost"/>.</param>
/// <param name="Body">The body, or what went wrong.</param>
internal sealed record HttpReply(int Status, string Body)
{
    public const int NotSent = 0;
    public const int Lost = 1;

    /// <summary>The header <c>Flotilla-Mode</c>.</summary>
    public string? Mode { get; init; }

    /// <summary>The version in the header <c>ETag</c>.</summary>
    public string? Version { get; init; }

    public JsonNode Json => field ??= Body.StartsWith('{') ? JsonNode.Parse(Body)! : new JsonObject();

    /// <summary>What the manual lets a client conclude. Throws for an answer that no request of these clients may get.</summary>
    public Outcome Outcome => Status switch
    {
        200 or 404 or 412 => Outcome.Ok,
        NotSent or 409 or 429 or 503 => Outcome.Fail,
        Lost or 504 => Outcome.Unknown,
        _ => throw new ClaimException($"Answer: {this}"),
    };

    /// <summary>A string of the body; null if it has none.</summary>
    public string? this[string name] => (string?)Json[name];

    public override string ToString() => $"{Status} {Body}";
}

/// <summary>Sends one request, and gives up after two seconds.</summary>
internal static class HttpCall
{
    public static Task<HttpReply> GetAsync(HostPort address, string path) => SendAsync(address, HttpMethod.Get, path);

    public static async Task<HttpReply> SendAsync(
        HostPort address, HttpMethod method, string path, string? body = null, params (string Name, string Value)[] headers)
    {
        using var content = body is null ? null : new StringContent(body);
        return await SendContentAsync(address, method, path, content, headers);
    }

    public static async Task<HttpReply> SendContentAsync(
        HostPort address, HttpMethod method, string path, HttpContent? content, (string Name, string Value)[] headers)
    {
        using var http = SimulatedCluster.HttpTo(address);
        using var request = new HttpRequestMessage(method, path) { Content = content };
        foreach (var (name, value) in headers.Append(("Grpc-Timeout", "1500m")))
        {
            request.Headers.TryAddWithoutValidation(name, value);
        }

        using var limit = new CancellationTokenSource(TimeSpan.FromSeconds(2), Machine.Current);
        try
        {
            using var response = await http.SendAsync(request, limit.Token);
            return new HttpReply((int)response.StatusCode, await response.Content.ReadAsStringAsync(CancellationToken.None))
            {
                Mode = response.Headers.TryGetValues("Flotilla-Mode", out var modes) ? modes.First() : null,
                Version = response.Headers.ETag?.Tag.Trim('"'),
            };
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException)
        {
            var isSent = e is not HttpRequestException { HttpRequestError: HttpRequestError.ConnectionError };
            return new HttpReply(isSent ? HttpReply.Lost : HttpReply.NotSent, e.Message);
        }
    }
}
