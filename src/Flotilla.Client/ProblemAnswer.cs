using System.Text.Json;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>Reads the error from an answer without success.</summary>
internal static class ProblemAnswer
{
    private const string FlotillaTypePrefix = "urn:flotilla:problem:";

    /// <summary>The problem document of a Flotilla node in an answer; null if there is none, as in the error of a proxy.</summary>
    public static Problem? Of(Http1Response response)
    {
        try
        {
            var isJsonObject = response.Body.Span.TrimStart(" \r\n\t"u8) is [(byte)'{', ..];
            if (!isJsonObject)
            {
                return null;
            }

            var problem = JsonSerializer.Deserialize(response.Body.Span, DocumentsJson.Default.Problem);
            return problem is { Type: { } type } && type.StartsWith(FlotillaTypePrefix, StringComparison.Ordinal) ? problem : null;
        }
        catch (JsonException)
        {
            return null;
        }
    }

    /// <summary>The error, from the problem document or else from the status.</summary>
    public static CallError ErrorOf(Http1Response response, Problem? problem) => new(
        problem?.Code ?? response.Status switch
        {
            404 => "not_found",
            413 => "too_large",
            504 => "indeterminate",
            _ => $"http_{response.Status}",
        },
        problem?.Detail ?? problem?.Title ?? $"the server answered {response.Status}",
        response.Status)
    {
        Shards = problem?.Shards ?? [],
        Command = problem?.Command,
        Exhausted = ResourceNamed(problem?.Exhausted),
    };

    /// <summary>Reads the field <c>exhausted</c> of a problem.</summary>
    public static ExhaustedResource ResourceNamed(string? name) => name switch
    {
        Problem.ExhaustedQuota => ExhaustedResource.Quota,
        Problem.ExhaustedDisk => ExhaustedResource.Disk,
        _ => ExhaustedResource.None,
    };
}
