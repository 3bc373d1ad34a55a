using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Unicode;
using Flotilla.Client;
using Flotilla.Server.Http;
using Flotilla.Server.Requests;

namespace Flotilla.Cli.Output;

/// <summary>One command of <c>POST /batch</c>.</summary>
internal sealed record BatchInput
{
    public string? Op { get; init; }

    public string? Key { get; init; }

    public string? KeyBase64 { get; init; }

    public string? Value { get; init; }

    public string? ValueBase64 { get; init; }

    public double? TtlSeconds { get; init; }

    public bool? KeepExpiry { get; init; }

    public string? IfVersion { get; init; }

    public bool? IfAbsent { get; init; }

    public long? Increment { get; init; }

    /// <summary>Unknown members.</summary>
    [JsonExtensionData]
    public Dictionary<string, JsonElement>? Unknown { get; set; }

    /// <summary>
    /// Reads the commands of one JSON value, which is a command or a whole document. A document may ask for an atomic batch.
    /// </summary>
    /// <exception cref="FormatException">The value is neither; the message says what is wrong.</exception>
    public static IEnumerable<JsonElement> CommandsOf(JsonElement value, ref bool isAtomic)
    {
        if (value.ValueKind != JsonValueKind.Object || !value.TryGetProperty("commands", out var commands))
        {
            return [value];
        }

        // Refuse unknown members: one could be a misspelt "atomic".
        foreach (var member in value.EnumerateObject())
        {
            switch (member.Name, member.Value.ValueKind)
            {
                case ("commands", JsonValueKind.Array) or ("atomic", JsonValueKind.False):
                    break;
                case ("atomic", JsonValueKind.True):
                    isAtomic = true;
                    break;
                case ("commands" or "atomic", _):
                    throw new FormatException("\"commands\" must be an array, and \"atomic\" true or false");
                default:
                    throw new FormatException($"\"{member.Name}\" is not known beside \"commands\"; only \"atomic\" is");
            }
        }

        return commands.EnumerateArray();
    }

    /// <summary>Reads a command.</summary>
    /// <exception cref="JsonException">A member has a value of the wrong type.</exception>
    /// <exception cref="FormatException">
    /// "ifVersion" is null, which would silently drop the condition. Or an expire lacks "ttlSeconds", which would remove the expiry.
    /// </exception>
    public static BatchInput Of(JsonElement command)
    {
        if (command.ValueKind == JsonValueKind.Object && command.TryGetProperty("ifVersion", out var version)
            && version.ValueKind == JsonValueKind.Null)
        {
            throw new FormatException(BatchBody.NullVersion.TrimEnd('.'));
        }

        var input = command.Deserialize(BatchInputJson.Default.BatchInput);
        if (input is { Op: "expire" } && !command.TryGetProperty("ttlSeconds", out _))
        {
            throw new FormatException(JsonBody.NoTtl.TrimEnd('.'));
        }

        return input ?? new BatchInput();
    }

    /// <summary>The command.</summary>
    /// <exception cref="FormatException">The command is invalid; the message says what is needed.</exception>
    public BatchCommand ToCommand()
    {
        // Refuse members that the operation does not use, because ignoring one could drop a condition. `bare` has only the operation and
        // the key. So `this == bare with { X = X }` is true if the command has no other member than these and X.
        var bare = new BatchInput { Op = Op, Key = Key, KeyBase64 = KeyBase64 };
        TimeSpan? timeToLive = TtlSeconds is { } seconds ? TimeOf(seconds) : null;
        var hasExactlyOneCondition = (IfVersion is not null) != (IfAbsent is true);
        var hasBothConditions = IfVersion is not null && IfAbsent is not null;
        if (Op is not null && Unknown is not null)
        {
            throw new FormatException($"\"{Unknown.Keys.First()}\" is not known");
        }

        switch (Op)
        {
            case "get" when this == bare:
                return BatchCommand.Get(KeyBytes());
            case "delete" when this == bare with { IfVersion = IfVersion }:
                return BatchCommand.Delete(KeyBytes(), IfVersion);
            case "increment" when Increment is { } delta && this == bare with { Increment = Increment, TtlSeconds = TtlSeconds }:
                return BatchCommand.Increment(KeyBytes(), delta, timeToLive);
            case "expire" when this == bare with { TtlSeconds = TtlSeconds }:
                return BatchCommand.Expire(KeyBytes(), timeToLive);
            case "check" when hasExactlyOneCondition && this == bare with { IfVersion = IfVersion, IfAbsent = IfAbsent }:
                return BatchCommand.Check(KeyBytes(), IfVersion);
            case "put" when ShownValue.IsSummary(BytesOf(Value, ValueBase64)):
                throw new FormatException($"the value {TypeNotice.OnlySummary}");
            case "put" when Increment is null && BytesOf(Value, ValueBase64) is { } value && !hasBothConditions:
                var options = new PutOptions
                {
                    IfVersion = IfVersion,
                    IfAbsent = IfAbsent ?? false,
                    TimeToLive = timeToLive,
                    KeepExpiry = KeepExpiry ?? false,
                };
                return BatchCommand.Put(KeyBytes(), value, options);
            default:
                throw new FormatException(
                    "expected \"op\" and \"key\", and only the fields of that operation: get; delete with \"ifVersion\"; "
                    + "increment with \"increment\" and \"ttlSeconds\"; expire with \"ttlSeconds\"; "
                    + "put with \"value\", \"ttlSeconds\", \"keepExpiry\", and \"ifVersion\" or \"ifAbsent\"; check with one of these two");
        }
    }

    private static TimeSpan TimeOf(double ttlSeconds) => RecordRules.TryTtl(ttlSeconds, out var ttlMs) ? TimeSpan.FromMilliseconds(ttlMs)
        : throw new FormatException("\"ttlSeconds\" must be a number of seconds, above 0 and at most 3153600000");

    private byte[] KeyBytes() => BytesOf(Key, KeyBase64) ?? throw new FormatException("expected one of \"key\" and \"keyBase64\"");

    /// <summary>Decodes a key or value that is given as text or as base64. Null unless exactly one of the forms is given.</summary>
    private static byte[]? BytesOf(string? text, string? base64) => (text, base64) switch
    {
        (not null, null) => Encoding.UTF8.GetBytes(text),
        (null, not null) => Convert.FromBase64String(base64),
        _ => null,
    };
}

/// <summary>Result of one command of a batch. The status is missing if there was no answer.</summary>
internal sealed record BatchOutput(
    int? Status, string? Version, string? Value, string? ValueBase64, string? Type, long? ExpiresAtMs, string? Code, string? Detail)
{
    /// <summary>Converts the result of an operation.</summary>
    public static BatchOutput Of(string op, in BatchResult result)
    {
        var hasValue = result.Error is null && op is ("get" or "increment");
        var isText = Utf8.IsValid(result.Value.Span);
        return new BatchOutput(
            result.Error switch
            {
                null => 200,
                { Status: > 0 } error => error.Status,
                _ => null,
            },
            result.Version,
            hasValue && isText ? Encoding.UTF8.GetString(result.Value.Span) : null,
            hasValue && !isText ? Convert.ToBase64String(result.Value.Span) : null,
            result.Type,
            result.ExpiresAt?.ToUnixTimeMilliseconds(),
            result.Error?.Code,
            result.Error?.Message);
    }
}

/// <summary>Source-generated JSON for batches that are read.</summary>
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(BatchInput))]
[JsonSerializable(typeof(JsonElement))]
internal sealed partial class BatchInputJson : JsonSerializerContext;
