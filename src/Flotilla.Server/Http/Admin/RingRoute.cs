using System.Buffers;
using System.Text.Json;
using Flotilla.Topology;

namespace Flotilla.Server.Http.Admin;

/// <summary>
/// <c>PUT /config/ring</c> upgrades the ring, the rule that assigns slots to shards, or pauses or resumes the moves of slots.
/// </summary>
internal static class RingRoute
{
    /// <summary>Parses the body, which is a <see cref="RingRequest"/>.</summary>
    public static async Task<AdminCommand?> ParseAsync(AdminForm form)
    {
        var (request, problem) = await ShortBody.ReadAsync(form.Exchange, RingRequest.Parse);
        return request is null
            ? form.Refuse(problem)
            : new($"{request}", (changes, timeout) => changes.SetRingAsync(request.Version, request.IsPaused, timeout));
    }
}

/// <summary>The body of <c>PUT /config/ring</c>: <c>{"version":2}</c> or <c>{"paused":true}</c>.</summary>
/// <param name="Version">The new version of the ring; null to keep the present one.</param>
/// <param name="IsPaused">True to begin no new moves, false to continue them; null for no change.</param>
internal sealed record RingRequest(int? Version, bool? IsPaused)
{
    private const string Needed = "The body must be {\"version\": 2}, {\"paused\": true or false}, or both";

    /// <summary>For the audit log.</summary>
    public override string ToString() =>
        $"{(Version is { } version ? $"version {version} " : "")}{(IsPaused is { } paused ? paused ? "paused" : "resumed" : "")}";

    /// <summary>Parses the body. Returns null, with an error for the client, if it is invalid.</summary>
    public static (RingRequest? Request, string? Problem) Parse(ReadOnlySequence<byte> body)
    {
        try
        {
            using var document = JsonDocument.Parse(body, new JsonDocumentOptions { AllowDuplicateProperties = false });
            var root = document.RootElement;
            if (root.ValueKind != JsonValueKind.Object || !root.EnumerateObject().Any())
            {
                return (null, $"{Needed}.");
            }

            int? version = null;
            bool? isPaused = null;
            foreach (var property in root.EnumerateObject())
            {
                var value = property.Value;
                if (
                    property.Name is "version" && value.ValueKind == JsonValueKind.Number
                        && value.TryGetInt32(out var number) && number is >= Ring.First and <= Ring.Newest)
                {
                    version = number;
                }
                else if (property.Name is "paused" && value.ValueKind is JsonValueKind.True or JsonValueKind.False)
                {
                    isPaused = value.ValueKind == JsonValueKind.True;
                }
                else
                {
                    return (null, $"\"{property.Name}\" is not known here, or has an invalid value. {Needed}.");
                }
            }

            return (new RingRequest(version, isPaused), null);
        }
        catch (Exception wrong) when (wrong is JsonException or InvalidOperationException)
        {
            // InvalidOperationException: the text was cut inside a character.
            return (null, $"The body is not valid JSON. {Needed}.");
        }
    }
}
