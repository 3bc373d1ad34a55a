using System.Globalization;
using System.Text.Json;
using System.Text.Unicode;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Http;

/// <summary>Writes the answers to reads and writes of one record.</summary>
internal static class RecordAnswers
{
    private static readonly JsonEncodedText Key = JsonEncodedText.Encode("key");
    private static readonly JsonEncodedText KeyBase64 = JsonEncodedText.Encode("keyBase64");
    private static readonly JsonEncodedText Value = JsonEncodedText.Encode("value");
    private static readonly JsonEncodedText ValueBase64 = JsonEncodedText.Encode("valueBase64");
    private static readonly JsonEncodedText VersionName = JsonEncodedText.Encode("version");
    private static readonly JsonEncodedText Deleted = JsonEncodedText.Encode("deleted");

    /// <summary>The message for a read whose answer finds no memory.</summary>
    public const string TooManyAnswers = "This node is sending too many large responses. Try again later, or at another node.";

    /// <summary>The message for a write whose body finds no memory.</summary>
    public const string TooManyBodies = "Other large requests are using all of this node's request memory. Nothing was written; try "
        + "again later.";

    /// <summary>Answers a get.</summary>
    public static Task SendRead(HttpExchange exchange, byte[] key, in Answer answer)
    {
        var result = answer.Result;
        SetGuaranteeHeaders(exchange, Guarantees.Of(answer));
        if (result.Code != ResultCode.Ok)
        {
            return Failed(exchange, answer);
        }

        var version = result.Version.ToString();
        var etag = string.Concat("\"", version, "\"");
        var responseHeaders = exchange.ResponseHeaders;
        responseHeaders.ETag = etag;

        // A cached answer could be stale, which would break linearizability.
        responseHeaders.CacheControl = "no-store";
        exchange.VaryByAccept();
        var requestHeaders = exchange.Headers;
        if (requestHeaders.IfMatch.Count != 0 && !Condition.HasTag(requestHeaders.IfMatch, etag, weak: false))
        {
            var mismatch = Problems.VersionMismatch;
            return exchange.Fail(mismatch, Problems.Document(mismatch, Condition.WeakTagDetail(requestHeaders), version: version));
        }

        if (requestHeaders.IfNoneMatch.Count != 0 && Condition.HasTag(requestHeaders.IfNoneMatch, etag, weak: true))
        {
            return exchange.SendNothing(304);
        }

        var value = ShownValue.Of(result.Value);
        var isLong = value.Bytes.Length > RequestMemory.Small;

        // A large response must reserve memory for the copies that it keeps until it is sent. The stored value is a copy unless it is
        // shared with a record in memory. A value that is not a string has also been converted to JSON.
        var storedCopyBytes = answer.HoldsValue ? result.Value.Length : 0;
        var jsonCopyBytes = value.Type is null ? 0 : value.Bytes.Length;
        var copiedBytes = storedCopyBytes + jsonCopyBytes;
        if (isLong && !exchange.Permit.TryHold(LongRecord.HeldBytes + copiedBytes))
        {
            return exchange.Fail(Problems.Overloaded, TooManyAnswers);
        }

        if (value.Type is not null)
        {
            responseHeaders["Flotilla-Type"] = value.Type;
        }

        if (result.ExpiresAtMs != 0)
        {
            responseHeaders["Flotilla-Expires-At-Ms"] = result.ExpiresAtMs.ToString(CultureInfo.InvariantCulture);
        }

        if (Negotiation.PrefersBytes(requestHeaders.Accept))
        {
            return isLong
                ? exchange.Send("application/octet-stream", LongRecord.OfBytes(value.Bytes))
                : exchange.Send(200, "application/octet-stream", value.Bytes.Span);
        }

        if (isLong)
        {
            return exchange.Send("application/json", LongRecord.OfJson(key, value, version, result.ExpiresAtMs));
        }

        var json = JsonScratch.Begin(out var writer);
        WriteRecord(writer, key, value, version, result.ExpiresAtMs);
        return exchange.Send(200, json);
    }

    /// <summary>Answers a write.</summary>
    public static Task SendWritten(HttpExchange exchange, CommandKind kind, ReadOnlyMemory<byte> key, in Answer answer)
    {
        var result = answer.Result;
        SetGuaranteeHeaders(exchange, Guarantees.Of(answer));

        // A delete of a missing record is a success, with "deleted":false.
        var isDelete = kind is CommandKind.Delete or CommandKind.CompareAndDelete;
        if (result.Code != ResultCode.Ok && !(isDelete && result.Code == ResultCode.NotFound))
        {
            return Failed(exchange, answer);
        }

        var json = JsonScratch.Begin(out var writer);
        writer.WriteStartObject();
        WriteKey(writer, key.Span);
        if (isDelete)
        {
            writer.WriteBoolean(Deleted, result.Code == ResultCode.Ok);
        }
        else
        {
            var version = result.Version.ToString();
            exchange.ResponseHeaders.ETag = string.Concat("\"", version, "\"");
            if (kind == CommandKind.Increment)
            {
                WriteValue(writer, new ShownValue(result.Value, null));
            }

            writer.WriteString(VersionName, version);
        }

        writer.WriteEndObject();
        return exchange.Send(200, json);
    }

    /// <summary>Answers a request for an idempotency key: <c>{"key","idempotencyKey"}</c>.</summary>
    public static Task SendIdempotencyKey(HttpExchange exchange, ReadOnlyMemory<byte> key, in Answer answer)
    {
        SetGuaranteeHeaders(exchange, Guarantees.Of(answer));
        if (answer.Result.Code != ResultCode.Ok)
        {
            return Failed(exchange, answer);
        }

        var json = JsonScratch.Begin(out var writer);
        writer.WriteStartObject();
        WriteKey(writer, key.Span);
        writer.WriteString("idempotencyKey"u8, answer.Result.Value.Span);
        writer.WriteEndObject();
        return exchange.Send(200, json);
    }

    /// <summary>
    /// Writes a record: <c>{"key","value","version"}</c>, with base64 for bytes that are not UTF-8, with <c>"type"</c>
    /// if it is no string, and with <c>"expiresAtMs"</c> if that is not 0.
    /// </summary>
    public static void WriteRecord(Utf8JsonWriter writer, ReadOnlySpan<byte> key, in ShownValue value, string version, long expiresAtMs = 0)
    {
        writer.WriteStartObject();
        WriteKey(writer, key);
        WriteValue(writer, value);
        writer.WriteString(VersionName, version);
        WriteExpiry(writer, expiresAtMs);
        writer.WriteEndObject();
    }

    /// <summary>Writes <c>"expiresAtMs"</c>, unless it is 0.</summary>
    public static void WriteExpiry(Utf8JsonWriter writer, long expiresAtMs)
    {
        if (expiresAtMs != 0)
        {
            writer.WriteNumber("expiresAtMs"u8, expiresAtMs);
        }
    }

    /// <summary>Writes <c>"key"</c>, or <c>"keyBase64"</c>.</summary>
    public static void WriteKey(Utf8JsonWriter writer, ReadOnlySpan<byte> key)
    {
        if (Utf8.IsValid(key))
        {
            writer.WriteString(Key, key);
        }
        else
        {
            writer.WriteBase64String(KeyBase64, key);
        }
    }

    /// <summary>Writes <c>"value"</c>, or <c>"valueBase64"</c>; and <c>"type"</c> if the value is no string.</summary>
    public static void WriteValue(Utf8JsonWriter writer, in ShownValue value)
    {
        var bytes = value.Bytes.Span;
        if (Utf8.IsValid(bytes))
        {
            writer.WriteString(Value, bytes);
        }
        else
        {
            writer.WriteBase64String(ValueBase64, bytes);
        }

        if (value.Type is not null)
        {
            writer.WriteString("type"u8, value.Type);
        }
    }

    /// <summary>Answers a read that failed.</summary>
    public static Task Failed(HttpExchange exchange, ScanAnswer answer)
    {
        SetGuaranteeHeaders(exchange, Guarantees.Of(answer));
        return Failed(exchange, new Answer(CommandResult.Of(answer.Code), answer.Shard, answer.Leader, answer.LeaderHttp, answer.Detail));
    }

    /// <summary>Begins <c>{"items":[…]</c>. The caller ends it.</summary>
    public static JsonScratch BeginItems(HttpExchange exchange, IReadOnlyList<Data.Record> records, out Utf8JsonWriter writer)
    {
        exchange.ResponseHeaders.CacheControl = "no-store";
        var json = JsonScratch.Begin(out writer);
        writer.WriteStartObject();
        writer.WriteStartArray("items"u8);
        foreach (var record in records)
        {
            WriteRecord(writer, record.Key.Span, ShownValue.Of(record.Value), record.Version.ToString(), record.ExpiresAtMs);
        }

        writer.WriteEndArray();
        return json;
    }

    /// <summary>Sends a finished page, if there is memory for it.</summary>
    public static Task SendItems(HttpExchange exchange, JsonScratch json) =>
        json.Written.Length <= RequestMemory.Small || exchange.Permit.TryHold(json.Written.Length)
            ? exchange.Send(200, json)
            : exchange.Fail(Problems.Overloaded, TooManyAnswers);

    /// <summary>Sets the headers for mode and consistency.</summary>
    public static void SetGuaranteeHeaders(HttpExchange exchange, Guarantees guarantees)
    {
        if (guarantees.Mode is not null)
        {
            exchange.ResponseHeaders["Flotilla-Mode"] = guarantees.Mode;
        }

        if (guarantees.Consistency is not null)
        {
            exchange.ResponseHeaders["Flotilla-Consistency"] = guarantees.Consistency;
        }
    }

    /// <summary>Answers a request that was refused or has failed.</summary>
    public static Task Failed(HttpExchange exchange, in Answer answer)
    {
        var kind = Problems.Of(answer.Result);
        var document = Problems.Document(kind, answer);
        if (kind == Problems.VersionMismatch && Condition.WeakTagDetail(exchange.Headers) is { } weakTagDetail)
        {
            document = document with { Detail = weakTagDetail };
        }

        return exchange.Fail(kind, document);
    }
}
