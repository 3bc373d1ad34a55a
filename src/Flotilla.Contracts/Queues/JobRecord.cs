using System.Buffers;
using System.Text.Encodings.Web;
using System.Text.Json;

namespace Flotilla.Contracts.Queues;

/// <summary>
/// The value of a job's record, which is a JSON object. It is read and written by hand, because the payload must keep its exact bytes:
/// a serializer could escape the payload differently, and so make the record larger.
/// </summary>
/// <param name="EnqueuedAtMs">When the job was enqueued, by the shard's time, in Unix milliseconds.</param>
/// <param name="Payload">The application's data, as JSON.</param>
internal sealed record JobRecord(long EnqueuedAtMs, ReadOnlyMemory<byte> Payload)
{
    /// <summary>The error of a job whose record <see cref="Decode"/> cannot read.</summary>
    public const string Unreadable = "The job's record is not in a format that this release knows.";

    /// <summary>The version of the format. A job in any other format fails, and keeps its bytes.</summary>
    private const int Format = 1;

    private static readonly JsonWriterOptions Writing = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    // The application's serializer decides how deep a payload may be.
    private static readonly JsonReaderOptions Reading = new() { MaxDepth = int.MaxValue };

    /// <summary>The ID that the enqueuer chose; null for none.</summary>
    public string? Id { get; init; }

    /// <summary>
    /// For a job that a handler has enqueued in its transaction: the serial of the first job in that sequence of follow-up jobs. Otherwise
    /// null. A restore recognizes by it the jobs that the restored jobs will enqueue again.
    /// </summary>
    public string? Origin { get; init; }

    /// <summary>The W3C <c>traceparent</c> of the enqueuer's span; null for none.</summary>
    public string? TraceParent { get; init; }

    /// <summary>The W3C <c>tracestate</c> of the enqueuer's span; null for none.</summary>
    public string? TraceState { get; init; }

    /// <summary>Why an attempt last failed; null if none has.</summary>
    public string? Error { get; init; }

    /// <summary>Reads a value. Returns null if it is not a job in this format. The payload shares the value's memory.</summary>
    public static JobRecord? Decode(ReadOnlyMemory<byte> value)
    {
        try
        {
            return Read(value);
        }
        catch (Exception malformed) when (malformed is JsonException or InvalidOperationException or FormatException)
        {
            return null;
        }
    }

    /// <summary>Writes the value.</summary>
    public byte[] Encode()
    {
        var buffer = new ArrayBufferWriter<byte>(Payload.Length + 256);
        using (var writer = new Utf8JsonWriter(buffer, Writing))
        {
            writer.WriteStartObject();
            writer.WriteNumber("format"u8, Format);
            writer.WriteNumber("enqueuedAtMs"u8, EnqueuedAtMs);
            WriteIfSet(writer, "id"u8, Id);
            WriteIfSet(writer, "origin"u8, Origin);
            WriteIfSet(writer, "traceParent"u8, TraceParent);
            WriteIfSet(writer, "traceState"u8, TraceState);
            WriteIfSet(writer, "error"u8, Error);
            writer.WritePropertyName("payload"u8);
            writer.WriteRawValue(Payload.Span, skipInputValidation: true);
            writer.WriteEndObject();
        }

        return buffer.WrittenSpan.ToArray();
    }

    private static void WriteIfSet(Utf8JsonWriter writer, ReadOnlySpan<byte> name, string? text)
    {
        if (text is not null)
        {
            writer.WriteString(name, text);
        }
    }

    private static JobRecord? Read(ReadOnlyMemory<byte> value)
    {
        var reader = new Utf8JsonReader(value.Span, Reading);
        var job = new JobRecord(EnqueuedAtMs: 0, Payload: default);
        var format = 0;
        reader.Read(); // The opening brace.
        while (reader.Read() && reader.TokenType == JsonTokenType.PropertyName)
        {
            var name = reader.GetString();

            // Move to the property's value. If that is an object or an array, Skip moves on to its end; otherwise Skip does nothing.
            reader.Read();
            var valueStart = (int)reader.TokenStartIndex;
            reader.Skip();
            if (name is "format")
            {
                format = reader.GetInt32();
            }

            job = name switch
            {
                "enqueuedAtMs" => job with { EnqueuedAtMs = reader.GetInt64() },
                "id" => job with { Id = reader.GetString() },
                "origin" when reader.GetString() is { } origin && JobKey.IsSerial(origin) => job with { Origin = origin },
                "traceParent" => job with { TraceParent = reader.GetString() },
                "traceState" => job with { TraceState = reader.GetString() },
                "error" => job with { Error = reader.GetString() },
                "payload" => job with { Payload = value[valueStart..(int)reader.BytesConsumed] },
                _ => job,
            };
        }

        var hasValidTime = job.EnqueuedAtMs > 0 && job.EnqueuedAtMs <= DateTimeOffset.MaxValue.ToUnixTimeMilliseconds();
        return format == Format && hasValidTime && !job.Payload.IsEmpty ? job : null;
    }
}
