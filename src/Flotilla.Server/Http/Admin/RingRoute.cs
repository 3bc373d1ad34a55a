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
    private const string Usage = "The body must be {\"version\": 2}, {\"paused\": true or false}, or both";

    /// <summary>For the audit log.</summary>
    public override string ToString()
    {
        var versionText = Version is { } version ? $"version {version} " : "";
        var pauseText = IsPaused switch { true => "paused", false => "resumed", null => "" };
        return versionText + pauseText;
    }

    /// <summary>Parses the body. Returns null, with an error for the client, if it is invalid.</summary>
    public static (RingRequest? Request, string? Problem) Parse(ReadOnlySequence<byte> body)
    {
        try
        {
            using var document = JsonDocument.Parse(body, new JsonDocumentOptions { AllowDuplicateProperties = false });
            var root = document.RootElement;
            if (root.ValueKind != JsonValueKind.Object || !root.EnumerateObject().Any())
            {
                return (null, $"{Usage}.");
            }

            int? version = null;
            bool? isPaused = null;
            foreach (var property in root.EnumerateObject())
            {
                var value = property.Value;
                if (property.Name is "version" && RingVersionIn(value) is { } number)
                {
                    version = number;
                }
                else if (property.Name is "paused" && value.ValueKind is JsonValueKind.True or JsonValueKind.False)
                {
                    isPaused = value.ValueKind == JsonValueKind.True;
                }
                else
                {
                    return (null, $"\"{property.Name}\" is not known here, or has an invalid value. {Usage}.");
                }
            }

            return (new RingRequest(version, isPaused), null);
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException)
        {
            // InvalidOperationException: the text was cut inside a character.
            return (null, $"The body is not valid JSON. {Usage}.");
        }
    }

    // Null if the value is not the number of a ring version that this release knows.
    private static int? RingVersionIn(JsonElement value)
    {
        if (value.ValueKind != JsonValueKind.Number || !value.TryGetInt32(out var number))
        {
            return null;
        }

        return number is >= Ring.First and <= Ring.Newest ? number : null;
    }
}
