using System.Buffers;
using System.Globalization;
using System.Text.Json;

namespace Flotilla.Server.Http;

/// <summary>
/// The parsed JSON body of a write to one record: a value to put, a number to add, or a new expiry. A <c>TtlMs</c> of 0 means that the body
/// gives no time to live.
/// </summary>
internal readonly record struct JsonBody(ReadOnlyMemory<byte> Value, long TtlMs, long Increment, bool KeepsExpiry)
{
    /// <summary>The error for a <c>keepExpiry</c> of another type.</summary>
    public const string BadKeepExpiry = "\"keepExpiry\" must be true or false.";

    /// <summary>The error for a change of an expiry that names none.</summary>
    public const string NoTtl = "\"ttlSeconds\" is missing. null removes the expiry.";

    private static readonly Shape Put = new(
        "{\"value\": \"…\"}", ["value", "valueBase64", "ttlSeconds", "keepExpiry"],
        "One of \"value\" and \"valueBase64\" must be given.");

    private static readonly Shape Addition = new("{\"increment\": N}", ["increment", "ttlSeconds"], "\"increment\" is missing.");
    private static readonly Shape Expiry = new("{\"ttlSeconds\": N}", ["ttlSeconds"], NoTtl);

    /// <summary>Reads a time to live in seconds from the text of a query.</summary>
    public static bool TryTtl(ReadOnlySpan<char> text, out long ttlMs)
    {
        ttlMs = 0;
        return double.TryParse(text, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var seconds)
            && RecordRules.TryTtl(seconds, out ttlMs);
    }

    /// <summary>Reads a body. Returns null, or the kind of problem with a message.</summary>
    public static ProblemKind? TryParse(
        in ReadOnlySequence<byte> body, BodyKind kind, int maxValueBytes, out JsonBody result, out string? detail)
    {
        result = default;
        detail = null;
        if (body.IsEmpty)
        {
            var rawBytesHint = kind == BodyKind.Json ? "; or send raw bytes with Content-Type: application/octet-stream" : "";
            detail = $"The body is missing. It must be {ShapeOf(kind).Example}{rawBytesHint}.";
            return Problems.BadRequest;
        }

        var reader = body.IsSingleSegment ? new Utf8JsonReader(body.FirstSpan) : new Utf8JsonReader(body);
        try
        {
            return ReadObject(ref reader, kind, maxValueBytes, out result, out detail);
        }
        catch (JsonException e)
        {
            detail = $"{Explain(e)} Send raw bytes with Content-Type: application/octet-stream.";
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
        $"The text that begins at byte {at + 1} is not valid Unicode. Send bytes that are not UTF-8 as \"valueBase64\".";

    private static ProblemKind? ReadObject(
        ref Utf8JsonReader reader, BodyKind kind, int maxValueBytes, out JsonBody result, out string? detail)
    {
        result = default;
        detail = null;
        reader.Read();
        if (reader.TokenType != JsonTokenType.StartObject)
        {
            detail = $"The body must be an object: {ShapeOf(kind).Example}.";
            return Problems.BadRequest;
        }

        ReadOnlyMemory<byte>? value = null;
        long? ttlMs = null, increment = null;
        var keepsExpiry = false;
        var hasTtlProperty = false;
        while (reader.Read() && reader.TokenType == JsonTokenType.PropertyName)
        {
            var name = NameAt(ref reader, ShapeOf(kind).Names);
            if (name is null)
            {
                detail = $"Unknown property at byte {reader.TokenStartIndex + 1}. Known here: {string.Join(", ", ShapeOf(kind).Names)}.";
                return Problems.BadRequest;
            }

            reader.Read();
            hasTtlProperty |= name is "ttlSeconds";
            if (reader.TokenType == JsonTokenType.Null)
            {
                continue;
            }

            if (name is "value" or "valueBase64")
            {
                if (value is not null)
                {
                    detail = "The body gives the value twice.";
                    return Problems.BadRequest;
                }

                if (ReadBytes(ref reader, name, maxValueBytes, out var bytes, out detail) is { } problem)
                {
                    return problem;
                }

                value = bytes;
            }
            else if (name is "ttlSeconds")
            {
                if (ttlMs is not null || TtlMsAt(ref reader) is not { } ms)
                {
                    detail = RecordRules.BadTtl("one");
                    return Problems.BadRequest;
                }

                ttlMs = ms;
            }
            else if (name is "keepExpiry")
            {
                keepsExpiry = reader.TokenType == JsonTokenType.True;
                if (!keepsExpiry && reader.TokenType != JsonTokenType.False)
                {
                    detail = BadKeepExpiry;
                    return Problems.BadRequest;
                }
            }
            else
            {
                // The only remaining name is "increment".
                if (increment is not null || reader.TokenType != JsonTokenType.Number || !reader.TryGetInt64(out var number))
                {
                    detail = "\"increment\" must be one integer of at most 64 bits.";
                    return Problems.BadRequest;
                }

                increment = number;
            }
        }

        // Read to the end: anything but white space there is invalid JSON.
        reader.Read();

        // A change of the expiry needs only the property: its value may be null, which removes the expiry.
        var isComplete = kind == BodyKind.Expiry ? hasTtlProperty : increment is not null || value is not null;
        if (!isComplete)
        {
            detail = ShapeOf(kind).Incomplete;
            return Problems.BadRequest;
        }

        result = new JsonBody(value ?? default, ttlMs ?? 0, increment ?? 0, keepsExpiry);
        return null;
    }

    // The current token, a time to live in seconds, converted to milliseconds. Null if it is not a valid one.
    private static long? TtlMsAt(ref Utf8JsonReader reader)
    {
        if (reader.TokenType != JsonTokenType.Number || !reader.TryGetDouble(out var seconds))
        {
            return null;
        }

        return RecordRules.TryTtl(seconds, out var ttlMs) ? ttlMs : null;
    }

    private static Shape ShapeOf(BodyKind kind) => kind switch { BodyKind.Increment => Addition, BodyKind.Expiry => Expiry, _ => Put };

    private static string? NameAt(ref Utf8JsonReader reader, string[] names)
    {
        foreach (var name in names)
        {
            if (reader.ValueTextEquals(name))
            {
                return name;
            }
        }

        return null;
    }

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

        // A text over the limit was not copied above, and is refused here. Batches read their keys with this method too.
        detail = name.StartsWith("key", StringComparison.Ordinal)
            ? RecordRules.KeyLengthRefusal(length, maxBytes)
            : RecordRules.ValueRefusal(length, maxBytes);
        return detail is null ? null : Problems.TooLarge;
    }

    /// <summary>
    /// One kind of body: an example for error messages, the allowed properties, and the error if the required one is missing.
    /// </summary>
    private sealed record Shape(string Example, string[] Names, string Incomplete);
}
