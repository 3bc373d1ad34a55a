using System.IO.Pipelines;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts.Http;
using Microsoft.AspNetCore.Http;

namespace Flotilla.Testing.Servers;

/// <summary>An answer that a <see cref="NodeProxy"/> has not sent yet.</summary>
public sealed record HttpAnswer(int Status, byte[] Body)
{
    public static HttpAnswer UnknownRoute => Of(new Twist.Refuse(404, "unknown_route"));

    public IHeaderDictionary Headers { get; } = new HeaderDictionary();

    /// <summary>The endless body of a watch; null for other answers.</summary>
    public PipeReader? Events { get; init; }

    /// <summary>The version in the header <c>ETag</c>; empty without one.</summary>
    public string Version => Headers.ETag.ToString().Trim('"');

    public static HttpAnswer Of<T>(T document, JsonTypeInfo<T> type) =>
        new(200, JsonSerializer.SerializeToUtf8Bytes(document, type)) { Headers = { ContentType = "application/json" } };

    public static HttpAnswer Of(Twist.Refuse refusal) =>
        new(refusal.Status, JsonSerializer.SerializeToUtf8Bytes(refusal.ToProblem(), DocumentsJson.Default.Problem))
        {
            Headers = { ContentType = "application/problem+json", RetryAfter = refusal.RetryAfter },
        };

    public async Task WriteAsync(HttpContext context)
    {
        var response = context.Response;
        response.StatusCode = Status;
        foreach (var (name, value) in Headers)
        {
            response.Headers[name] = value;
        }

        response.ContentLength = Events is null ? Body.Length : null;
        await response.Body.WriteAsync(Body, context.RequestAborted);
        if (Events is not null)
        {
            await Events.CopyToAsync(response.Body, context.RequestAborted);
        }
    }
}
