using System.Buffers;
using System.IO.Compression;
using System.IO.Pipelines;
using System.Text;
using System.Text.Unicode;
using Flotilla.Backup.Format;
using Flotilla.Server;

namespace Flotilla.Cli.Load;

/// <summary>The text of an input as UTF-8. Unpacks gzip, and recognizes UTF-16 and UTF-32 by the byte-order mark.</summary>
/// <param name="All">The whole text.</param>
/// <param name="Head">The beginning of the text. It has at least the first line, if that is shorter than 64 KiB.</param>
/// <param name="Encoding">The name of the original encoding, for people.</param>
/// <param name="IsBytes">True if the bytes are taken unchanged, even if they are not UTF-8.</param>
internal sealed record InputText(Stream All, byte[] Head, string Encoding, bool IsBytes)
{
    /// <summary>The option for raw bytes, without any encoding.</summary>
    public const string Bytes = "bytes";

    /// <summary>The error for an input that can't be unpacked.</summary>
    public const string Damaged = "the input is compressed with gzip, and is damaged or truncated";

    private const string HasZeroBytes = "the input is not text, because it has zero bytes. If it is UTF-16 without a byte-order mark, use "
        + "--encoding utf-16. Unpack an archive first, or save a workbook as CSV; to store the bytes unchanged, use --encoding bytes";

    private const int HeadBytes = 64 << 10;

    // Replaces bytes that are invalid in the input's encoding. It is a noncharacter, which no text contains (Unicode, section 23.7).
    private const string InvalidBytesMarker = "\uFDD0";

    static InputText() => System.Text.Encoding.RegisterProvider(CodePagesEncodingProvider.Instance);

    /// <summary>Reads the name of an encoding.</summary>
    public static bool TryName(string text, out string name, out string expected)
    {
        expected = $"an encoding such as windows-1252, shift_jis or utf-16, or {Bytes}, is needed";
        name = text.ToLowerInvariant();
        try
        {
            return name == Bytes || System.Text.Encoding.GetEncoding(name) is not null;
        }
        catch (ArgumentException)
        {
            return false;
        }
    }

    /// <summary>Opens an input.</summary>
    /// <param name="input">The input.</param>
    /// <param name="encoding">The encoding if there is no byte-order mark; null for UTF-8.</param>
    /// <param name="cancel">Stops reading.</param>
    /// <exception cref="IOException">The input is not text.</exception>
    public static async Task<InputText> OpenAsync(Stream input, string? encoding, CancellationToken cancel)
    {
        var (head, all) = await PeekAsync(input, isText: false, cancel);
        var compression = "";
        if (head is [0x1F, 0x8B, ..]) // The magic number of gzip.
        {
            compression = "gzip, ";
            try
            {
                (head, all) = await PeekAsync(new GZipStream(all, CompressionMode.Decompress), isText: false, cancel);
            }
            catch (InvalidDataException damage)
            {
                throw new IOException(Damaged, damage);
            }
        }

        if (encoding == Bytes)
        {
            (head, all) = await PeekAsync(all, isText: true, cancel);
            return new InputText(all, head, compression + Bytes, IsBytes: true);
        }

        var name = EncodingOf(head, System.Text.Encoding.GetEncoding(encoding ?? "utf-8")).WebName;
        if (name != "utf-8")
        {
            var from = System.Text.Encoding.GetEncoding(
                name, EncoderFallback.ReplacementFallback, new DecoderReplacementFallback(InvalidBytesMarker));
            all = System.Text.Encoding.CreateTranscodingStream(all, from, new UTF8Encoding(encoderShouldEmitUTF8Identifier: false));
        }

        (head, all) = await PeekAsync(all, isText: true, cancel);
        if (head.Contains((byte)0))
        {
            throw new IOException(RdbFile.Begins(head) ? $"the input is not text: {RdbFile.Advice}" : HasZeroBytes);
        }

        return new InputText(all, head, compression + Shown(name), IsBytes: false);
    }

    /// <summary>Describes invalid characters in a part of the text and what to do; null if there are none.</summary>
    public string? RefusalOf(ReadOnlySpan<byte> part, bool mustBeText = false)
    {
        if (IsBytes && !mustBeText)
        {
            return null;
        }

        if (Utf8.IsValid(part))
        {
            var hasInvalidBytesMarker = part.IndexOf("\uFDD0"u8) >= 0;
            return hasInvalidBytesMarker ? $"some of its bytes are not valid {Encoding}" : null;
        }

        // Show the text around the first byte that is not ASCII as windows-1252 would read it, so that the user can judge that encoding.
        const int around = 15;
        var firstNonAscii = part.IndexOfAnyExceptInRange((byte)0, (byte)0x7F);
        var near = part[Math.Max(0, firstNonAscii - around)..Math.Min(part.Length, firstNonAscii + around)];
        var shown = Printable.Field(System.Text.Encoding.GetEncoding("windows-1252").GetString(near));
        return $"it is not UTF-8. If '{shown}' is correct, use --encoding windows-1252; to store the bytes unchanged, use --encoding bytes";
    }

    /// <summary>The encoding that a byte-order mark names; without a mark, the given one.</summary>
    private static Encoding EncodingOf(byte[] head, Encoding withoutMark)
    {
        using var reader = new StreamReader(new MemoryStream(head), withoutMark, detectEncodingFromByteOrderMarks: true);
        _ = reader.Peek();
        return reader.CurrentEncoding;
    }

    private static string Shown(string name) => name.StartsWith("utf", StringComparison.Ordinal) ? name.ToUpperInvariant() : name;

    /// <summary>
    /// Returns the first bytes of a stream, and a stream that still begins with these bytes. With <paramref name="isText"/>, the head has
    /// at least the first line, and a byte-order mark is dropped from both results.
    /// </summary>
    private static async Task<(byte[] Head, Stream All)> PeekAsync(Stream stream, bool isText, CancellationToken cancel)
    {
        var reader = PipeReader.Create(stream, new StreamPipeReaderOptions(bufferSize: HeadBytes, leaveOpen: true));
        while (true)
        {
            var read = await reader.ReadAsync(cancel);
            var head = read.Buffer.ToArray();
            const int longestByteOrderMark = 4;
            var hasEnough = isText ? head.AsSpan().Contains((byte)'\n') : head.Length >= longestByteOrderMark;
            if (read.IsCompleted || head.Length >= HeadBytes || hasEnough)
            {
                var byteOrderMarkBytes = isText && head.AsSpan().StartsWith("\uFEFF"u8) ? "\uFEFF"u8.Length : 0;
                reader.AdvanceTo(read.Buffer.GetPosition(byteOrderMarkBytes));
                return (head[byteOrderMarkBytes..], reader.AsStream());
            }

            reader.AdvanceTo(read.Buffer.Start, read.Buffer.End);
        }
    }
}
