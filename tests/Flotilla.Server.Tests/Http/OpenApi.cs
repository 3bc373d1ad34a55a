using System.Text.Json;
using Flotilla.Server.Http;

namespace Flotilla.Server.Tests.Http;

/// <summary>The OpenAPI document, against which <see cref="HttpFixture"/> holds the answers that it gets.</summary>
internal static class OpenApi
{
    // HTTP itself and its rules for web pages add them to any answer.
    private static readonly string[] Everywhere =
        ["Cache-Control", "Connection", "Content-Length", "Content-Type", "Date", "Transfer-Encoding", "Vary"];

    private static readonly JsonElement Document = Read();

    /// <summary>Every operation, with the statuses that it lists.</summary>
    public static IEnumerable<(string Path, string Method, string[] Statuses)> Operations =>
        from path in Document.GetProperty("paths").EnumerateObject()
        from method in path.Value.EnumerateObject()
        let statuses = method.Value.GetProperty("responses").EnumerateObject().Select(static response => response.Name)
        select (path.Name, method.Name.ToUpperInvariant(), statuses.ToArray());

    /// <summary>
    /// What an answer has that the document does not tell of its route; null if it tells all, or knows no such operation.
    /// </summary>
    public static string? Missing(string method, string target, Reply answer)
    {
        var template = Routes.Of(RequestTarget.Parse(target).Path).Template;
        if (!Document.GetProperty("paths").TryGetProperty(template, out var path)
            || !path.TryGetProperty(method.ToLowerInvariant(), out var operation))
        {
            return null;
        }

        var name = $"{method} {template} {answer.Status}";
        if (!operation.GetProperty("responses").TryGetProperty($"{answer.Status}", out var response))
        {
            return name;
        }

        response = Resolve(response);
        var hasContent = response.TryGetProperty("content", out var content);
        if (answer.Bytes.Length > 0 && !(hasContent && content.TryGetProperty(answer.Type!, out _)))
        {
            return $"{name} {answer.Type}";
        }

        var headers =
            response.TryGetProperty("headers", out var reported) ? reported.EnumerateObject().Select(static h => h.Name).ToArray() : [];
        var unknown = answer.Message.Headers.Concat(answer.Message.Content.Headers).Select(static header => header.Key)
            .Where(static header => !header.StartsWith("Access-Control-", StringComparison.Ordinal))
            .Except(Everywhere, StringComparer.Ordinal).Except(headers, StringComparer.Ordinal).ToArray();
        return unknown.Length == 0 ? null : $"{name} {string.Join(' ', unknown)}";
    }

    private static JsonElement Resolve(JsonElement element)
    {
        if (!element.TryGetProperty("$ref", out var reference))
        {
            return element;
        }

        return reference.GetString()!.Split('/')[1..].Aggregate(Document, static (at, step) => at.GetProperty(step));
    }

    private static JsonElement Read()
    {
        using var stream = typeof(HttpServer).Assembly.GetManifestResourceStream("Http/openapi.json")!;
        return JsonDocument.Parse(stream).RootElement;
    }
}
