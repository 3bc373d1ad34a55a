using System.Buffers;
using System.Text.Encodings.Web;
using System.Text.Json;

namespace Flotilla.Server.Http;

/// <summary>
/// A JSON writer and its buffer, one for each thread. An answer is written here and copied into the connection's pipe before
/// other code runs on the thread. So no request needs a buffer of its own.
/// </summary>
[System.Diagnostics.CodeAnalysis.SuppressMessage(
    "Design",
    "CA1001:Types that own disposable fields should be disposable",
    Justification = "It lives as long as its thread, and the writer holds nothing but managed memory.")]
internal sealed class JsonScratch
{
    /// <summary>A buffer that has grown larger is dropped after use.</summary>
    private const int KeepBytes = 64 << 10;

    [ThreadStatic]
    private static JsonScratch? _current;

    private readonly Utf8JsonWriter _writer;
    private ArrayBufferWriter<byte> _buffer = new(1024);

    private JsonScratch() => _writer = new Utf8JsonWriter(_buffer, new JsonWriterOptions
    {
        // Keep text outside ASCII readable. Answers are application/json and never part of a page, so no HTML escapes are needed.
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
        SkipValidation = true,
    });

    /// <summary>The written bytes. Valid until the next <see cref="Begin"/> on this thread.</summary>
    public ReadOnlySpan<byte> Written
    {
        get
        {
            _writer.Flush();
            return _buffer.WrittenSpan;
        }
    }

    /// <summary>This thread's scratch buffer, empty.</summary>
    public static JsonScratch Begin(out Utf8JsonWriter writer)
    {
        var scratch = _current ??= new JsonScratch();
        if (scratch._buffer.Capacity > KeepBytes)
        {
            scratch._buffer = new ArrayBufferWriter<byte>(1024);
        }
        else
        {
            scratch._buffer.ResetWrittenCount();
        }

        scratch._writer.Reset(scratch._buffer);
        writer = scratch._writer;
        return scratch;
    }
}
