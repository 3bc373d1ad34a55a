using System.Buffers;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Unicode;

namespace Flotilla.Client;

/// <summary>
/// Reads and writes the JSON of <c>POST /batch</c>. It does not use a serializer, because bulk loads send 100,000 records a second.
/// </summary>
internal static class BatchJson
{
    private static readonly JsonWriterOptions Options =
        new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping, SkipValidation = true };
    private static readonly JsonEncodedText[] Ops =
        [.. new[] { "put", "delete", "increment", "get", "check", "expire" }.Select(static op => JsonEncodedText.Encode(op))];
    private static readonly JsonEncodedText Op = JsonEncodedText.Encode("op");
    private static readonly JsonEncodedText Key = JsonEncodedText.Encode("key");
    private static readonly JsonEncodedText KeyBase64 = JsonEncodedText.Encode("keyBase64");
    private static readonly JsonEncodedText Value = JsonEncodedText.Encode("value");
    private static readonly JsonEncodedText ValueBase64 = JsonEncodedText.Encode("valueBase64");

    /// <summary>Writes a request.</summary>
    /// <param name="to">The destination.</param>
    /// <param name="commands">All commands of the caller.</param>
    /// <param name="indexes">Indexes of the commands in this request, in order.</param>
    /// <param name="wanted">Those of <paramref name="indexes"/> to execute, in the same order. The others are written as null.</param>
    /// <param name="isAtomic">The commands take effect all together or not at all.</param>
    public static void Write(
        IBufferWriter<byte> to, IReadOnlyList<BatchCommand> commands, int[] indexes, int[] wanted, bool isAtomic = false)
    {
        using var writer = new Utf8JsonWriter(to, Options);
        writer.WriteStartObject();
        if (isAtomic)
        {
            writer.WriteBoolean("atomic"u8, true);
        }

        writer.WriteStartArray("commands"u8);
        var next = 0;
        foreach (var index in indexes)
        {
            if (next < wanted.Length && wanted[next] == index)
            {
                Write(writer, commands[index]);
                next++;
            }
            else
            {
                writer.WriteNullValue();
            }
        }

        writer.WriteEndArray();
        writer.WriteEndObject();
    }

    /// <summary>Reads an answer.</summary>
    /// <param name="body">The body of the answer.</param>
    /// <param name="indexes">Indexes of the commands in the request, in order.</param>
    /// <param name="results">Gets each result at the command's index; a null in the answer changes nothing.</param>
    /// <returns>If a shard refused the idempotency key as expired, that shard's time in milliseconds since 1970; else 0.</returns>
    /// <exception cref="JsonException">The body is malformed.</exception>
    public static long Read(ReadOnlySpan<byte> body, int[] indexes, BatchResult[] results)
    {
        try
        {
            return ReadAll(body, indexes, results);
        }
        catch (Exception garbled) when (garbled is InvalidOperationException or FormatException)
        {
            throw new JsonException(garbled.Message, garbled);
        }
    }

    private static long ReadAll(ReadOnlySpan<byte> body, int[] indexes, BatchResult[] results)
    {
        var logTimeMs = 0L;
        var reader = new Utf8JsonReader(body);
        if (!TryEnterResults(ref reader))
        {
            throw new JsonException("the answer has no results: is this a Flotilla node?");
        }

        foreach (var index in indexes)
        {
            reader.Read();
            if (reader.TokenType == JsonTokenType.StartObject)
            {
                results[index] = ReadResult(ref reader, ref logTimeMs);
            }
            else if (reader.TokenType != JsonTokenType.Null)
            {
                throw new JsonException("the answer has fewer results than there are commands");
            }
        }

        return logTimeMs;
    }

    // Reads the beginning of an answer, which must be {"results":[
    private static bool TryEnterResults(ref Utf8JsonReader reader) =>
        reader.Read() && reader.TokenType == JsonTokenType.StartObject
        && reader.Read() && reader.ValueTextEquals("results"u8)
        && reader.Read() && reader.TokenType == JsonTokenType.StartArray;

    private static void Write(Utf8JsonWriter writer, in BatchCommand command)
    {
        writer.WriteStartObject();
        writer.WriteString(Op, Ops[(int)command.Op]);
        WriteBytes(writer, Key, KeyBase64, command.Key.Span);
        if (command.Op == BatchOp.Put)
        {
            WriteBytes(writer, Value, ValueBase64, command.Value.Span);
        }
        else if (command.Op == BatchOp.Increment)
        {
            writer.WriteNumber("increment"u8, command.Delta);
        }

        if (command.Options is { } options)
        {
            if (options.TimeToLive is { } life)
            {
                writer.WriteNumber("ttlSeconds"u8, life.TotalSeconds);
            }
            else if (command.Op == BatchOp.Expire)
            {
                writer.WriteNull("ttlSeconds"u8);
            }

            if (options.KeepExpiry)
            {
                writer.WriteBoolean("keepExpiry"u8, true);
            }

            if (options.IfVersion is not null)
            {
                writer.WriteString("ifVersion"u8, options.IfVersion);
            }

            if (options.IfAbsent)
            {
                writer.WriteBoolean("ifAbsent"u8, true);
            }
        }

        writer.WriteEndObject();
    }

    private static void WriteBytes(Utf8JsonWriter writer, JsonEncodedText name, JsonEncodedText base64Name, ReadOnlySpan<byte> bytes)
    {
        if (Utf8.IsValid(bytes))
        {
            writer.WriteString(name, bytes);
        }
        else
        {
            writer.WriteBase64String(base64Name, bytes);
        }
    }

    private static BatchResult ReadResult(ref Utf8JsonReader reader, ref long logTimeMs)
    {
        var status = 0;
        var recordExisted = true;
        var isForgotten = false;
        var exhausted = ExhaustedResource.None;
        long? expiresAtMs = null;
        byte[]? value = null;
        string? version = null, type = null, code = null, detail = null;
        while (reader.Read() && reader.TokenType == JsonTokenType.PropertyName)
        {
            if (reader.ValueTextEquals("status"u8))
            {
                reader.Read();
                status = reader.GetInt32();
            }
            else if (reader.ValueTextEquals("version"u8))
            {
                reader.Read();
                version = reader.GetString();
            }
            else if (reader.ValueTextEquals("value"u8))
            {
                reader.Read();
                var unescaped = new byte[reader.ValueSpan.Length];
                var length = reader.CopyString(unescaped);
                value = unescaped[..length];
            }
            else if (reader.ValueTextEquals("valueBase64"u8))
            {
                reader.Read();
                value = reader.GetBytesFromBase64();
            }
            else if (reader.ValueTextEquals("type"u8))
            {
                reader.Read();
                type = reader.GetString();
            }
            else if (reader.ValueTextEquals("expiresAtMs"u8))
            {
                reader.Read();
                expiresAtMs = reader.GetInt64();
            }
            else if (reader.ValueTextEquals("deleted"u8))
            {
                reader.Read();
                recordExisted = reader.GetBoolean();
            }
            else if (reader.ValueTextEquals("code"u8))
            {
                reader.Read();
                code = reader.GetString();
            }
            else if (reader.ValueTextEquals("detail"u8))
            {
                reader.Read();
                detail = reader.GetString();
            }
            else if (reader.ValueTextEquals("logTimeMs"u8))
            {
                reader.Read();
                logTimeMs = reader.GetInt64();
            }
            else if (reader.ValueTextEquals("forgotten"u8))
            {
                reader.Read();
                isForgotten = reader.GetBoolean();
            }
            else if (reader.ValueTextEquals("exhausted"u8))
            {
                reader.Read();
                exhausted = ProblemAnswer.ResourceNamed(reader.GetString());
            }
            else
            {
                reader.Read();
                reader.Skip();
            }
        }

        if (status == 200 && recordExisted)
        {
            return new BatchResult(CallOutcome.Ok, value, version, null) { Type = type, ExpiresAt = FlotillaRecord.ExpiryOf(expiresAtMs) };
        }

        var error = new CallError(code ?? "not_found", detail ?? "there was no such record", status)
        {
            IsForgotten = isForgotten,
            Exhausted = exhausted,
        };
        return new BatchResult(OutcomeOf(status, code), default, version, error);
    }

    private static CallOutcome OutcomeOf(int status, string? code) => status switch
    {
        200 or 404 => CallOutcome.NotFound, // Here 200 is a delete that found no record.
        412 => CallOutcome.VersionMismatch,
        429 or 503 => CallOutcome.Unavailable,
        500 or 504 => CallOutcome.Unknown,

        // Not final: a retry finds the leader, or uses a key with a later end time.
        409 when code is "not_leader" or "key_expired" => CallOutcome.Unavailable,
        _ => CallOutcome.Failed,
    };
}
