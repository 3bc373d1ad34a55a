using System.Text.Json;
using Flotilla.Node;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Http;

/// <summary>
/// Reads the commands of a batch from <c>{"commands":[…]}</c>, with <c>"atomic":true</c> for an atomic batch. If one command is
/// invalid, none is carried out.
/// </summary>
internal sealed class BatchBody(RequestLimits limits)
{
    /// <summary>The error for a version that is null.</summary>
    public const string NullVersion = "\"ifVersion\" must not be null. To write only if there is no record, give \"ifAbsent\":true.";

    [Flags]
    private enum Fields
    {
        None = 0,
        Op = 1,
        Key = 2,
        KeyBase64 = 4,
        Value = 8,
        ValueBase64 = 16,
        TtlSeconds = 32,
        IfVersion = 64,
        IfAbsent = 128,
        Increment = 256,
        KeepExpiry = 512,
    }

    /// <summary>The commands, in order.</summary>
    public List<Command> Commands { get; } = [];

    /// <summary>
    /// The index in the batch of each of the <see cref="Commands"/>. A null item in the request has an index but no command.
    /// </summary>
    public List<int> Indexes { get; } = [];

    /// <summary>True for an atomic batch: all commands take effect, or none.</summary>
    public bool IsAtomic { get; private set; }

    /// <summary>The number of items in the batch, including null items.</summary>
    public int Count { get; private set; }

    /// <summary>Reads a body. Returns null, or the kind of problem with a message.</summary>
    public ProblemKind? TryParse(ReadOnlySpan<byte> body, out string? detail)
    {
        if (body.IsEmpty)
        {
            detail = "The body is missing. It must be {\"commands\":[{\"op\":\"put\",\"key\":\"…\",\"value\":\"…\"}]}.";
            return Problems.BadRequest;
        }

        var reader = new Utf8JsonReader(body);
        try
        {
            return Read(ref reader, out detail);
        }
        catch (JsonException broken)
        {
            detail = $"{JsonBody.Explain(broken)} Nothing was written.";
            return Problems.BadRequest;
        }
        catch (InvalidOperationException)
        {
            detail = $"commands[{Count}]: {JsonBody.NoUnicode(reader.TokenStartIndex)} Nothing was written.";
            return Problems.BadRequest;
        }
    }

    private ProblemKind? Read(ref Utf8JsonReader reader, out string? detail)
    {
        detail = null;
        reader.Read();
        if (reader.TokenType != JsonTokenType.StartObject)
        {
            detail = "The body must be an object: {\"commands\":[…]}.";
            return Problems.BadRequest;
        }

        var hasCommands = false;
        while (reader.Read() && reader.TokenType == JsonTokenType.PropertyName)
        {
            if (reader.ValueTextEquals("atomic"u8))
            {
                reader.Read();
                if (reader.TokenType is not (JsonTokenType.True or JsonTokenType.False))
                {
                    detail = "\"atomic\" must be true or false.";
                    return Problems.BadRequest;
                }

                IsAtomic = reader.TokenType == JsonTokenType.True;
                continue;
            }

            if (hasCommands || !reader.ValueTextEquals("commands"u8))
            {
                detail = $"Unknown property at byte {reader.TokenStartIndex + 1}. Known here: commands, atomic.";
                return Problems.BadRequest;
            }

            hasCommands = true;
            reader.Read();
            if (reader.TokenType != JsonTokenType.StartArray)
            {
                break; // The check after the loop reports the error.
            }

            while (reader.Read() && reader.TokenType != JsonTokenType.EndArray)
            {
                if (Count == IGateway.MaxBatch)
                {
                    detail = $"A batch has at most {IGateway.MaxBatch} commands. Nothing was written.";
                    return Problems.TooLarge;
                }

                if (reader.TokenType != JsonTokenType.Null && ReadCommand(ref reader, out detail) is { } problem)
                {
                    // The messages of RecordRules about sizes already say that nothing was written.
                    var suffix = problem == Problems.TooLarge ? "" : " Nothing was written.";
                    detail = $"commands[{Count}]: {detail}{suffix}";
                    return problem;
                }

                Count++;
            }
        }

        if (!hasCommands || reader.TokenType != JsonTokenType.EndObject)
        {
            detail = "\"commands\" must be an array of commands: {\"commands\":[{\"op\":\"get\",\"key\":\"…\"}]}.";
            return Problems.BadRequest;
        }

        // Read to the end: anything but white space there is invalid JSON.
        reader.Read();
        if (!IsAtomic && Commands.FindIndex(static command => command.Kind == CommandKind.Check) is >= 0 and var firstCheck)
        {
            detail = $"commands[{Indexes[firstCheck]}]: \"check\" is allowed only in batches with \"atomic\":true. Nothing was written.";
            return Problems.BadRequest;
        }

        return null;
    }

    private ProblemKind? ReadCommand(ref Utf8JsonReader reader, out string? detail)
    {
        detail = null;
        if (reader.TokenType != JsonTokenType.StartObject)
        {
            detail = "A command must be an object: {\"op\":\"get\",\"key\":\"…\"}.";
            return Problems.BadRequest;
        }

        string? op = null;
        Command command = default;
        var given = Fields.None; // The fields with a value other than null.
        var nulls = Fields.None;
        while (reader.Read() && reader.TokenType == JsonTokenType.PropertyName)
        {
            var field = FieldAt(ref reader);
            if (field == Fields.None)
            {
                detail = $"Unknown property at byte {reader.TokenStartIndex + 1} of the body.";
                return Problems.BadRequest;
            }

            if ((given & field) != Fields.None)
            {
                detail = $"{NameOf(field)} is given twice.";
                return Problems.BadRequest;
            }

            reader.Read();
            if (reader.TokenType == JsonTokenType.Null)
            {
                // Refuse null: a client that has no version at hand would otherwise overwrite any record.
                if (field == Fields.IfVersion)
                {
                    detail = NullVersion;
                    return Problems.BadRequest;
                }

                nulls |= field;
                continue;
            }

            given |= field;
            if (ReadField(ref reader, field, ref op, ref command, out detail) is { } problem)
            {
                return problem;
            }
        }

        // A null field counts as missing, except for the ttlSeconds of an expire, where null removes the expiry.
        var present = op is "expire" ? given | (nulls & Fields.TtlSeconds) : given;
        detail = Refusal(op, present, command);
        if (detail is not null)
        {
            return Problems.BadRequest;
        }

        command = op is "increment" ? Command.Increment(command.Key, command.Delta, command.TtlMs) : command with { Kind = KindOf(op!) };
        detail = RecordRules.KeyRefusal(command.Key.Length, command.Kind, limits.MaxKeyBytes, out var keyRefusal);
        if (detail is not null)
        {
            return keyRefusal;
        }

        Commands.Add(WithCondition(command, given));
        Indexes.Add(Count);
        return null;
    }

    // Reads the value of one field into `op` or `command`. Returns null, or the kind of problem with a message.
    private ProblemKind? ReadField(ref Utf8JsonReader reader, Fields field, ref string? op, ref Command command, out string? detail)
    {
        detail = null;
        ReadOnlyMemory<byte> bytes;
        switch (field)
        {
            case Fields.Op:
                op = OpAt(ref reader);
                detail = op is null ? "\"op\" must be put, delete, increment, expire, get or check." : null;
                break;
            case Fields.Key or Fields.KeyBase64:
                var badKey = JsonBody.ReadBytes(
                    ref reader, field == Fields.Key ? "key" : "keyBase64", ReplicaOptions.LongestKeyBytes, out bytes, out detail);
                command = command with { Key = bytes };
                return badKey;
            case Fields.Value or Fields.ValueBase64:
                var badValue = JsonBody.ReadBytes(
                    ref reader, field == Fields.Value ? "value" : "valueBase64", limits.MaxValueBytes, out bytes, out detail);
                command = command with { Value = bytes };
                return badValue;
            case Fields.TtlSeconds:
                var ttlMs = 0L;
                if (reader.TokenType != JsonTokenType.Number || !reader.TryGetDouble(out var seconds)
                    || !RecordRules.TryTtl(seconds, out ttlMs))
                {
                    detail = RecordRules.BadTtl();
                }

                command = command with { TtlMs = ttlMs };
                break;
            case Fields.IfVersion:
                var version = Version.None;
                if (reader.TokenType != JsonTokenType.String || !Version.TryParse(reader.GetString(), out version))
                {
                    detail = "\"ifVersion\" must be a version from an earlier response, like \"1.0.42.3\".";
                }

                command = command with { Expected = version };
                break;
            case Fields.IfAbsent:
                detail = reader.TokenType != JsonTokenType.True ? "\"ifAbsent\" must be true, or be left out." : null;
                break;
            case Fields.KeepExpiry:
                detail = reader.TokenType is JsonTokenType.True or JsonTokenType.False ? null : JsonBody.BadKeepExpiry;
                command = command with { KeepsExpiry = reader.TokenType == JsonTokenType.True };
                break;
            default: // Fields.Increment
                var delta = 0L;
                if (reader.TokenType != JsonTokenType.Number || !reader.TryGetInt64(out delta))
                {
                    detail = "\"increment\" must be an integer of at most 64 bits.";
                }

                command = command with { Delta = delta };
                break;
        }

        return detail is null ? null : Problems.BadRequest;
    }

    /// <summary>Makes a write conditional if it has <c>ifVersion</c> or <c>ifAbsent</c>. A check is a condition already.</summary>
    private static Command WithCondition(in Command command, Fields given)
    {
        if (command.Kind == CommandKind.Check)
        {
            return command;
        }

        if (given.HasFlag(Fields.IfVersion))
        {
            return ConditionalWrite.Over(command, command.Expected);
        }

        return given.HasFlag(Fields.IfAbsent) ? ConditionalWrite.Over(command, null) : command;
    }

    /// <summary>Checks whether the fields of a command fit together. Returns the error, or null.</summary>
    private static string? Refusal(string? op, Fields given, in Command command)
    {
        const Fields keys = Fields.Key | Fields.KeyBase64;
        const Fields values = Fields.Value | Fields.ValueBase64;
        const Fields conditions = Fields.IfVersion | Fields.IfAbsent;
        if (op is null)
        {
            return "\"op\" is missing: put, delete, increment, expire, get or check.";
        }

        if ((given & keys) is not (Fields.Key or Fields.KeyBase64) || command.Key.IsEmpty)
        {
            return (given & keys) == keys ? "\"key\" and \"keyBase64\" exclude each other." : "The key is missing or empty.";
        }

        var allowed = op switch
        {
            "put" => values | conditions | Fields.TtlSeconds | Fields.KeepExpiry,
            "delete" => Fields.IfVersion,
            "increment" => Fields.Increment | Fields.TtlSeconds,
            "expire" => Fields.TtlSeconds,
            "check" => conditions,
            _ => Fields.None,
        };
        var unexpected = given & ~(allowed | keys | Fields.Op);
        if (unexpected != Fields.None)
        {
            return $"\"{op}\" does not take {NameOf(unexpected)}.";
        }

        return op switch
        {
            "put" when (given & values) is not (Fields.Value or Fields.ValueBase64) =>
                "One of \"value\" and \"valueBase64\" must be given.",
            "put" when (given & conditions) == conditions => "\"ifVersion\" and \"ifAbsent\" exclude each other.",
            "check" when (given & conditions) is not (Fields.IfVersion or Fields.IfAbsent) =>
                "One of \"ifVersion\" and \"ifAbsent\" must be given.",
            "increment" when !given.HasFlag(Fields.Increment) => "\"increment\" is missing.",
            "expire" when !given.HasFlag(Fields.TtlSeconds) => JsonBody.NoTtl,
            _ => null,
        };
    }

    private static CommandKind KindOf(string op) => op switch
    {
        "put" => CommandKind.Put,
        "delete" => CommandKind.Delete,
        "expire" => CommandKind.Expire,
        "check" => CommandKind.Check,
        _ => CommandKind.Get,
    };

    /// <summary>The name of a field in the body; of several fields, the name of the first.</summary>
    private static string NameOf(Fields fields)
    {
        var lowestBit = (int)fields & -(int)fields;
        var name = ((Fields)lowestBit).ToString();
        return $"\"{char.ToLowerInvariant(name[0])}{name[1..]}\"";
    }

    // The most frequent fields are compared first, for speed.
    private static Fields FieldAt(ref Utf8JsonReader reader) =>
        reader.ValueTextEquals("op"u8) ? Fields.Op
        : reader.ValueTextEquals("key"u8) ? Fields.Key
        : reader.ValueTextEquals("value"u8) ? Fields.Value
        : reader.ValueTextEquals("valueBase64"u8) ? Fields.ValueBase64
        : reader.ValueTextEquals("keyBase64"u8) ? Fields.KeyBase64
        : reader.ValueTextEquals("increment"u8) ? Fields.Increment
        : reader.ValueTextEquals("ttlSeconds"u8) ? Fields.TtlSeconds
        : reader.ValueTextEquals("ifVersion"u8) ? Fields.IfVersion
        : reader.ValueTextEquals("ifAbsent"u8) ? Fields.IfAbsent
        : reader.ValueTextEquals("keepExpiry"u8) ? Fields.KeepExpiry
        : Fields.None;

    private static string? OpAt(ref Utf8JsonReader reader) =>
        reader.TokenType != JsonTokenType.String ? null
        : reader.ValueTextEquals("put"u8) ? "put"
        : reader.ValueTextEquals("get"u8) ? "get"
        : reader.ValueTextEquals("increment"u8) ? "increment"
        : reader.ValueTextEquals("delete"u8) ? "delete"
        : reader.ValueTextEquals("check"u8) ? "check"
        : reader.ValueTextEquals("expire"u8) ? "expire"
        : null;
}
