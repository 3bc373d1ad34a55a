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
        var packed = "";
        if (head is [0x1F, 0x8B, ..]) // The magic number of gzip.
        {
            packed = "gzip, ";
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
            return new InputText(all, head, packed + Bytes, IsBytes: true);
        }

        var name = DetectEncoding(head) ?? encoding ?? "utf-8";
        if (name != "utf-8")
        {
            var from = System.Text.Encoding.GetEncoding(
                name, EncoderFallback.ReplacementFallback, new DecoderReplacementFallback(InvalidBytesMarker));
            all = System.Text.Encoding.CreateTranscodingStream(all, from, new UTF8Encoding(encoderShouldEmitUTF8Identifier: false));
        }
        else if (IsBinary(head))
        {
            throw new IOException(RdbFile.Begins(head)
                ? $"the input is not text: {RdbFile.Advice}"
                : "the input is not text. Unpack an archive first, or save a workbook as CSV; "
                    + "to store the bytes unchanged, use --encoding bytes");
        }

        (head, all) = await PeekAsync(all, isText: true, cancel);
        return new InputText(all, head, packed + Shown(name), IsBytes: false);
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
            return part.IndexOf("\uFDD0"u8) < 0 ? null : $"some of its bytes are not valid {Encoding}";
        }

        // Show the text around the first byte that is not ASCII as windows-1252 would read it, so that the user can judge that encoding.
        const int around = 15;
        var at = part.IndexOfAnyExceptInRange((byte)0, (byte)0x7F);
        var near = part[Math.Max(0, at - around)..Math.Min(part.Length, at + around)];
        var shown = Printable.Field(System.Text.Encoding.GetEncoding("windows-1252").GetString(near));
        return $"it is not UTF-8. If '{shown}' is correct, use --encoding windows-1252; to store the bytes unchanged, use --encoding bytes";
    }

    /// <summary>Detects the encoding by the byte-order mark, or UTF-16 by its zero bytes. Null if neither is found.</summary>
    private static string? DetectEncoding(ReadOnlySpan<byte> head)
    {
        switch (head)
        {
            case [0xEF, 0xBB, 0xBF, ..]:
                return "utf-8";
            case [0xFF, 0xFE, 0, 0, ..]:
                return "utf-32";
            case [0xFF, 0xFE, ..]:
                return "utf-16";
            case [0xFE, 0xFF, ..]:
                return "utf-16BE";
            default:
                break;
        }

        // UTF-16 without a mark: most letters have exactly one zero byte, always the first or always the second.
        var zeros = (Even: 0, Odd: 0); // The numbers of zero bytes at even and at odd offsets.
        for (var i = 0; i < head.Length; i++)
        {
            if (head[i] == 0)
            {
                zeros = i % 2 == 0 ? (zeros.Even + 1, zeros.Odd) : (zeros.Even, zeros.Odd + 1);
            }
        }

        return zeros switch
        {
            (0, var odd) when odd > head.Length / 4 => "utf-16",
            (var even, 0) when even > head.Length / 4 => "utf-16BE",
            _ => null,
        };
    }

    /// <summary>
    /// True for a file with zero bytes that is not UTF-8, such as an archive, a picture or a workbook. The check ends at the last ASCII
    /// byte, because the head may end inside a character.
    /// </summary>
    private static bool IsBinary(ReadOnlySpan<byte> head) =>
        head.Contains((byte)0) && !Utf8.IsValid(head[..(head.LastIndexOfAnyInRange((byte)0, (byte)0x7F) + 1)]);

    private static string Shown(string name) => name.StartsWith("utf", StringComparison.Ordinal) ? name.ToUpperInvariant() : name;

    /// <summary>Returns the first bytes of a stream (for text at least the first line), and a stream without the byte-order mark.</summary>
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
                var mark = isText && head.AsSpan().StartsWith("\uFEFF"u8) ? "\uFEFF"u8.Length : 0;
                reader.AdvanceTo(read.Buffer.GetPosition(mark));
                return (head[mark..], reader.AsStream());
            }

            reader.AdvanceTo(read.Buffer.Start, read.Buffer.End);
        }
    }
}
