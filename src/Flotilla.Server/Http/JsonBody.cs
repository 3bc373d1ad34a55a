using System.Buffers;
using System.Globalization;
using System.Text.Json;

namespace Flotilla.Server.Http;

/// <summary>A JSON body: a value to put, or a number to add.</summary>
internal readonly record struct JsonBody(ReadOnlyMemory<byte> Value, long TtlMs, long Increment)
{
    /// <summary>
    /// Reads <c>{"value": …}</c> or <c>{"valueBase64": …}</c>, with an optional <c>"ttlSeconds"</c>. Returns null, or the kind of
    /// problem with a message.
    /// </summary>
    public static ProblemKind? TryParsePut(in ReadOnlySequence<byte> body, int maxValueBytes, out JsonBody result, out string? detail) =>
        TryParse(body, increment: false, maxValueBytes, out result, out detail);

    /// <summary>Reads <c>{"increment": N}</c>. Returns null, or the kind of problem with a message.</summary>
    public static ProblemKind? TryParseIncrement(in ReadOnlySequence<byte> body, out JsonBody result, out string? detail) =>
        TryParse(body, increment: true, 0, out result, out detail);

    /// <summary>Reads a time to live in seconds from the text of a query.</summary>
    public static bool TryTtl(ReadOnlySpan<char> text, out long ttlMs)
    {
        ttlMs = 0;
        return double.TryParse(text, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var seconds)
            && RecordRules.TryTtl(seconds, out ttlMs);
    }

    private static ProblemKind? TryParse(
        in ReadOnlySequence<byte> body, bool increment, int maxValueBytes, out JsonBody result, out string? detail)
    {
        result = default;
        detail = null;
        if (body.IsEmpty)
        {
            detail = increment
                ? "The body is missing. It must be {\"increment\": N}."
                : "The body is missing. It must be {\"value\": \"…\"}; or send raw bytes with Content-Type: application/octet-stream.";
            return Problems.BadRequest;
        }

        var reader = body.IsSingleSegment ? new Utf8JsonReader(body.FirstSpan) : new Utf8JsonReader(body);
        try
        {
            return Walk(ref reader, increment, maxValueBytes, out result, out detail);
        }
        catch (JsonException e)
        {
            detail = $"{Explain(e)} Raw bytes go with Content-Type: application/octet-stream.";
            return Problems.BadRequest;
        }
        catch (InvalidOperationException)
        {
            detail = NoUnicode(reader.TokenStartIndex);
            return Problems.BadRequest;
        }
    }

    /// <summary>Says where the JSON is invalid.</summary>
    public static string Explain(JsonException broken)
    {
        var reason = broken.Message.AsSpan();
        var end = reason.IndexOf(" LineNumber:", StringComparison.Ordinal);
        reason = end < 0 ? reason : reason[..end];
        return $"The body is not valid JSON at line {(broken.LineNumber ?? 0) + 1}, byte {(broken.BytePositionInLine ?? 0) + 1}: {reason}";
    }

    /// <summary>
    /// Says where text is not UTF-8 or has half a surrogate pair. The reader throws <see cref="InvalidOperationException"/> there.
    /// </summary>
    public static string NoUnicode(long at) =>
        $"The text that begins at byte {at + 1} is not valid Unicode. Bytes that are no UTF-8 go as \"valueBase64\".";

    private static ProblemKind? Walk(ref Utf8JsonReader reader, bool increment, int maxValueBytes, out JsonBody result, out string? detail)
    {
        result = default;
        detail = null;
        reader.Read();
        if (reader.TokenType != JsonTokenType.StartObject)
        {
            detail = increment ? "The body must be an object: {\"increment\": N}." : "The body must be an object: {\"value\": \"…\"}.";
            return Problems.BadRequest;
        }

        ReadOnlyMemory<byte>? value = null;
        long? ttlMs = null, delta = null;
        while (reader.Read() && reader.TokenType == JsonTokenType.PropertyName)
        {
            var name = increment ? NameOfIncrement(ref reader) : NameOfPut(ref reader);
            if (name is null)
            {
                detail = $"Unknown property at byte {reader.TokenStartIndex + 1}. "
                    + $"Known here: {(increment ? "increment" : "value, valueBase64, ttlSeconds")}.";
                return Problems.BadRequest;
            }

            reader.Read();
            if (reader.TokenType == JsonTokenType.Null)
            {
                continue;
            }

            ProblemKind? problem = null;
            if (name is "value" or "valueBase64")
            {
                if (value is not null)
                {
                    detail = "The body gives the value twice.";
                    return Problems.BadRequest;
                }

                problem = ReadBytes(ref reader, name, maxValueBytes, out var read, out detail);
                value = read;
            }
            else if (name is "ttlSeconds")
            {
                if (ttlMs is not null
                    || reader.TokenType != JsonTokenType.Number
                    || !reader.TryGetDouble(out var seconds)
                    || !RecordRules.TryTtl(seconds, out var ms))
                {
                    detail = RecordRules.BadTtl("one");
                    return Problems.BadRequest;
                }

                ttlMs = ms;
            }
            else if (delta is not null || reader.TokenType != JsonTokenType.Number || !reader.TryGetInt64(out var number))
            {
                detail = "\"increment\" must be one integer of at most 64 bits.";
                return Problems.BadRequest;
            }
            else
            {
                delta = number;
            }

            if (problem is not null)
            {
                return problem;
            }
        }

        // Read to the end: anything but white space there is invalid JSON.
        reader.Read();
        if (increment ? delta is null : value is null)
        {
            detail = increment ? "\"increment\" is missing." : "One of \"value\" and \"valueBase64\" must be given.";
            return Problems.BadRequest;
        }

        result = new JsonBody(value ?? default, ttlMs ?? 0, delta ?? 0);
        return null;
    }

    private static string? NameOfPut(ref Utf8JsonReader reader) =>
        reader.ValueTextEquals("value"u8) ? "value"
        : reader.ValueTextEquals("valueBase64"u8) ? "valueBase64"
        : reader.ValueTextEquals("ttlSeconds"u8) ? "ttlSeconds"
        : null;

    private static string? NameOfIncrement(ref Utf8JsonReader reader) => reader.ValueTextEquals("increment"u8) ? "increment" : null;

    /// <summary>Reads a property as text, or as base64 if its name ends so. Returns null, or the kind of problem with a message.</summary>
    public static ProblemKind? ReadBytes(
        ref Utf8JsonReader reader, string name, int maxBytes, out ReadOnlyMemory<byte> bytes, out string? detail)
    {
        bytes = default;
        detail = null;
        if (reader.TokenType != JsonTokenType.String)
        {
            detail = $"\"{name}\" must be a string.";
            return Problems.BadRequest;
        }

        int length;
        if (name.EndsWith("Base64", StringComparison.Ordinal))
        {
            if (!reader.TryGetBytesFromBase64(out var decoded))
            {
                detail = $"\"{name}\" is not base64.";
                return Problems.BadRequest;
            }

            bytes = decoded;
            length = decoded.Length;
        }
        else
        {
            length = checked((int)(reader.HasValueSequence ? reader.ValueSequence.Length : reader.ValueSpan.Length));
            if (reader.ValueIsEscaped)
            {
                // Unescaping only shortens the text. The exact length is known afterwards.
                var rented = ArrayPool<byte>.Shared.Rent(length);
                try
                {
                    length = reader.CopyString(rented);
                    bytes = length <= maxBytes ? rented.AsSpan(0, length).ToArray() : default;
                }
                finally
                {
                    ArrayPool<byte>.Shared.Return(rented);
                }
            }
            else if (length <= maxBytes)
            {
                var copy = length == 0 ? [] : GC.AllocateUninitializedArray<byte>(length);
                reader.CopyString(copy);
                bytes = copy;
            }
        }

        detail = name.StartsWith("key", StringComparison.Ordinal)
            ? RecordRules.KeyLengthRefusal(length, maxBytes)
            : RecordRules.ValueRefusal(length, maxBytes);
        return detail is null ? null : Problems.TooLarge;
    }
}
