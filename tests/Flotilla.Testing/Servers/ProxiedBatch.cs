using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using Flotilla.Contracts.Http;

namespace Flotilla.Testing.Servers;

/// <summary>A <c>POST /batch</c> on its way through a <see cref="NodeProxy"/>, whose script sees and refuses single commands.</summary>
internal sealed class ProxiedBatch
{
    private readonly Seen _request;
    private readonly List<Seen> _commands = [];
    private readonly Dictionary<int, Twist.Refuse> _refused = [];

    public ProxiedBatch(Seen request, Func<Seen, Twist?> script)
    {
        _request = request;
        using var body = JsonDocument.Parse(request.Body);
        var isAtomic = body.RootElement.TryGetProperty("atomic", out _);
        foreach (var (place, command) in body.RootElement.GetProperty("commands").EnumerateArray().Index())
        {
            if (command.ValueKind == JsonValueKind.Null)
            {
                continue;
            }

            _commands.Add(SeenOf(command, place));
            var twist = script(_commands[^1]);
            if (twist is Twist.Refuse { EndsBatch: false } refusal && !isAtomic)
            {
                _refused.Add(place, refusal);
            }
            else
            {
                Twist ??= twist;
            }
        }
    }

    /// <summary>The first twist that concerns the whole request.</summary>
    public Twist? Twist { get; }

    /// <summary>Sends the commands that are not refused, and puts the refusals between their results.</summary>
    /// <param name="send">Sends a request to the node.</param>
    /// <param name="succeeded">Gets each command that has succeeded with a version.</param>
    public async Task<HttpAnswer> SendAsync(Func<Seen, Task<HttpAnswer>> send, Action<Seen, string> succeeded)
    {
        // A node skips a null, so the other commands keep the places from which their idempotency keys are made.
        var answer = await send(_request with { Body = ReplaceRefused(_request.Body, "commands", static _ => null) });
        if (answer.Status != 200)
        {
            return answer;
        }

        using var body = JsonDocument.Parse(answer.Body);
        var results = body.RootElement.GetProperty("results").EnumerateArray().ToList();
        foreach (var command in _commands.Where(command => !_refused.ContainsKey(command.Place)))
        {
            var result = results[command.Place];
            if (result.GetProperty("status").GetInt32() == 200 && result.TryGetProperty("version", out var version))
            {
                succeeded(command, version.GetString()!);
            }
        }

        return answer with { Body = ReplaceRefused(answer.Body, "results", ResultOf) };
    }

    private static JsonNode? ResultOf(Twist.Refuse refusal) =>
        JsonSerializer.SerializeToNode(refusal.ToProblem(), DocumentsJson.Default.Problem);

    private Seen SeenOf(JsonElement command, int place) => _request with
    {
        Method = command.GetProperty("op").GetString() switch
        {
            "put" => "PUT",
            "get" or "check" => "GET",
            "delete" => "DELETE",
            _ => "POST",
        },
        Key = command.TryGetProperty("key", out var key)
            ? key.GetString()!
            : Encoding.UTF8.GetString(command.GetProperty("keyBase64").GetBytesFromBase64()),
        Body = Encoding.UTF8.GetBytes(command.GetRawText()),
        Place = place,
    };

    private byte[] ReplaceRefused(byte[] json, string list, Func<Twist.Refuse, JsonNode?> replacement)
    {
        if (_refused.Count == 0)
        {
            return json;
        }

        var document = JsonNode.Parse(json)!;
        foreach (var (place, refusal) in _refused)
        {
            document[list]![place] = replacement(refusal);
        }

        return Encoding.UTF8.GetBytes(document.ToJsonString());
    }
}
