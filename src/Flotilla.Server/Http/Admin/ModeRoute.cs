using System.Buffers;
using System.Text.Json;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Server.Http.Admin;

/// <summary><c>PUT /config/mode</c> switches the replication mode of shards.</summary>
internal static class ModeRoute
{
    /// <summary>Parses the body, which is a <see cref="ModeRequest"/>.</summary>
    public static async Task<AdminCommand?> ParseAsync(AdminForm form)
    {
        if (form["shard"] is not null)
        {
            return form.Refuse(
                "\"shard\" has no meaning in the query here: name the shards in the body, {\"mode\": \"raft\", \"shards\": [2]}.");
        }

        var (request, problem) = await ShortBody.ReadAsync(form.Exchange, ModeRequest.Parse);
        return request is null
            ? form.Refuse(problem)
            : new($"{request}", (changes, timeout) => changes.SetModeAsync(request.Mode, request.Shards, request.Force, timeout));
    }
}

/// <summary>The body of <c>PUT /config/mode</c>: <c>{"mode":"sync","shards":"all"}</c>, or a list of shard numbers.</summary>
/// <param name="Mode">The new mode.</param>
/// <param name="Shards">The shards; null for all.</param>
/// <param name="Force">True to leave mode async without waiting for unresponsive voters. Writes that only they hold are lost.</param>
internal sealed record ModeRequest(ShardMode Mode, IReadOnlyCollection<ShardId>? Shards, bool Force)
{
    private const int MaxShards = 1000;
    private const string Usage = "The body must be {\"mode\": \"raft\", \"sync\", \"chain\", \"quorum\" or \"async\", \"shards\": "
        + "\"all\" or a list of numbers, \"force\": true or false}";

    /// <summary>For the audit log.</summary>
    public override string ToString() =>
        $"{ShardModes.NameOf(Mode)} {(Shards is null ? "all shards" : $"shards {string.Join(' ', Shards)}")}{(Force ? " by force" : "")}";

    /// <summary>Parses the body. Returns null, with an error for the client, if it is invalid.</summary>
    public static (ModeRequest? Request, string? Problem) Parse(ReadOnlySequence<byte> body)
    {
        try
        {
            using var document = JsonDocument.Parse(body, new JsonDocumentOptions { AllowDuplicateProperties = false });
            var root = document.RootElement;
            if (root.ValueKind != JsonValueKind.Object
                || !root.TryGetProperty("mode", out var modeName)
                || modeName.ValueKind != JsonValueKind.String)
            {
                return (null, $"{Usage}.");
            }

            // Refuse unknown members: "shard" instead of "shards" would switch every shard.
            foreach (var property in root.EnumerateObject())
            {
                if (property.Name is not ("mode" or "shards" or "force"))
                {
                    return (null, $"\"{property.Name}\" is not known here. {Usage}.");
                }
            }

            if (!ShardModes.TryParse(modeName.GetString(), out var mode))
            {
                return (null, $"'{modeName.GetString()}' is not a mode: use raft, sync, chain, quorum or async.");
            }

            if (!TryParseShards(root, out var shards))
            {
                return (null, $"\"shards\" must be \"all\" or a list of shard numbers. {Usage}.");
            }

            var force = root.TryGetProperty("force", out var forceJson) ? forceJson.ValueKind : JsonValueKind.False;
            return force is JsonValueKind.True or JsonValueKind.False
                ? (new ModeRequest(mode, shards, force == JsonValueKind.True), null)
                : (null, $"\"force\" must be true or false. {Usage}.");
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException)
        {
            // InvalidOperationException: the text was cut inside a character.
            return (null, $"The body is not valid JSON. {Usage}.");
        }
    }

    // `shards` is null for all shards, which is also the default. False if the member is neither "all" nor a list of shard numbers.
    private static bool TryParseShards(JsonElement root, out List<ShardId>? shards)
    {
        shards = null;
        if (!root.TryGetProperty("shards", out var shardsJson)
            || (shardsJson.ValueKind == JsonValueKind.String && shardsJson.GetString() == "all"))
        {
            return true;
        }

        if (shardsJson.ValueKind != JsonValueKind.Array || shardsJson.GetArrayLength() is 0 or > MaxShards)
        {
            return false;
        }

        shards = [];
        foreach (var item in shardsJson.EnumerateArray())
        {
            if (item.ValueKind != JsonValueKind.Number || !item.TryGetInt32(out var number) || number < 1)
            {
                return false;
            }

            shards.Add(new ShardId(number));
        }

        return true;
    }
}
