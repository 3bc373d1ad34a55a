using System.Buffers;
using System.Buffers.Text;
using System.IO.Pipelines;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Unicode;

namespace Flotilla.Server.Http;

/// <summary>
/// Writes a record with a large value in chunks, as JSON or as raw bytes. A slow client therefore holds only one chunk in memory, instead
/// of a second copy of the value.
/// </summary>
internal sealed class LongRecord
{
    /// <summary>The memory that one response holds: the server's buffer for the connection, and one chunk.</summary>
    public const int HeldBytes = 128 << 10;

    private const int ChunkBytes = 64 << 10;
    private const int MinSpanBytes = 64; // Enough for any escaped character or base64 group, so that each step makes progress.

    private readonly ReadOnlyMemory<byte> _value;
    private readonly Form _form;
    private readonly byte[] _head;
    private readonly byte[] _tail;

    private LongRecord(ReadOnlyMemory<byte> value, Form form, byte[] head, byte[] tail)
    {
        _value = value;
        _form = form;
        _head = head;
        _tail = tail;
    }

    private enum Form
    {
        Bytes,
        Text,
        Base64,
    }

    /// <summary>The number of bytes that <see cref="WriteAsync"/> writes.</summary>
    public long Length => _head.Length + _tail.Length + _form switch
    {
        Form.Bytes => _value.Length,
        Form.Base64 => Base64.GetMaxEncodedToUtf8Length(_value.Length),
        _ => EscapedLength(_value.Span),
    };

    /// <summary>Only the bytes of the value.</summary>
    public static LongRecord OfBytes(ReadOnlyMemory<byte> value) => new(value, Form.Bytes, [], []);

    /// <summary>A record as JSON, in the format of <see cref="RecordAnswers.WriteRecord"/>.</summary>
    public static LongRecord OfJson(ReadOnlySpan<byte> key, in ShownValue value, string version, long expiresAtMs = 0)
    {
        var isText = Utf8.IsValid(value.Bytes.Span);
        var json = JsonScratch.Begin(out var writer);
        writer.WriteStartObject();
        RecordAnswers.WriteKey(writer, key);
        writer.WriteString(isText ? "value"u8 : "valueBase64"u8, ""u8);

        // The head is the JSON up to the opening quote of the value, so the closing quote of the empty string is dropped. The tail begins
        // with the closing quote.
        var head = json.Written[..^1].ToArray();
        var type = value.Type is null ? "" : $",\"type\":\"{value.Type}\"";
        var expiry = expiresAtMs == 0 ? "" : $",\"expiresAtMs\":{expiresAtMs}";
        var tail = Encoding.ASCII.GetBytes($"\"{type},\"version\":\"{version}\"{expiry}}}");
        return new LongRecord(value.Bytes, isText ? Form.Text : Form.Base64, head, tail);
    }

    /// <summary>Writes the record at the speed of the client. False if the client is gone.</summary>
    public async ValueTask<bool> WriteAsync(PipeWriter output)
    {
        output.Write(_head);
        var remaining = _value;
        var unflushedBytes = 0;
        while (!remaining.IsEmpty)
        {
            Encode(_form, remaining.Span, output.GetSpan(MinSpanBytes), out var read, out var written);
            output.Advance(written);
            remaining = remaining[read..];
            unflushedBytes += written;
            if (unflushedBytes >= ChunkBytes)
            {
                unflushedBytes = 0;
                if ((await output.FlushAsync()).IsCompleted)
                {
                    return false;
                }
            }
        }

        output.Write(_tail);
        return true;
    }

    /// <summary>Encodes as much as the buffer can take.</summary>
    private static void Encode(Form form, ReadOnlySpan<byte> value, Span<byte> output, out int read, out int written)
    {
        switch (form)
        {
            case Form.Text:
                JavaScriptEncoder.UnsafeRelaxedJsonEscaping.EncodeUtf8(value, output, out read, out written);
                break;
            case Form.Base64:
                Base64.EncodeToUtf8(value, output, out read, out written);
                break;
            default:
                read = written = Math.Min(value.Length, output.Length);
                value[..read].CopyTo(output);
                break;
        }
    }

    private static long EscapedLength(ReadOnlySpan<byte> text)
    {
        Span<byte> scratch = stackalloc byte[4096];
        long length = 0;
        while (!text.IsEmpty)
        {
            Encode(Form.Text, text, scratch, out var read, out var written);
            text = text[read..];
            length += written;
        }

        return length;
    }
}
