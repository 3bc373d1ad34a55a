using System.Buffers;
using System.Globalization;
using System.Text;

namespace Flotilla.Wire.Rpc;

/// <summary>Encodes texts in gRPC's headers and trailers (grpc/grpc, doc/PROTOCOL-HTTP2.md).</summary>
public static class RpcText
{
    /// <summary>
    /// Encodes any text for <c>grpc-message</c>. The UTF-8 bytes of <c>%</c> and of everything except printable ASCII become <c>%XX</c>.
    /// </summary>
    public static string PercentEncode(string text)
    {
        ArgumentNullException.ThrowIfNull(text);
        if (!text.AsSpan().ContainsAnyExceptInRange(' ', '~') && !text.Contains('%', StringComparison.Ordinal))
        {
            return text;
        }

        var result = new StringBuilder(text.Length + 16);
        foreach (var b in Encoding.UTF8.GetBytes(text))
        {
            if (b is >= 0x20 and <= 0x7e and not (byte)'%')
            {
                result.Append((char)b);
            }
            else
            {
                result.Append('%').Append(b.ToString("X2", CultureInfo.InvariantCulture));
            }
        }

        return result.ToString();
    }

    /// <summary>Reverses <see cref="PercentEncode"/>. Never fails: invalid escapes stay as they are.</summary>
    public static string PercentDecode(string text)
    {
        ArgumentNullException.ThrowIfNull(text);
        if (!text.Contains('%', StringComparison.Ordinal))
        {
            return text;
        }

        var bytes = new ArrayBufferWriter<byte>(text.Length);
        for (var i = 0; i < text.Length; i++)
        {
            if (StartsWithEscape(text.AsSpan(i)))
            {
                bytes.GetSpan(1)[0] = byte.Parse(text.AsSpan(i + 1, 2), NumberStyles.HexNumber, CultureInfo.InvariantCulture);
                bytes.Advance(1);
                i += 2;
            }
            else
            {
                bytes.Advance(Encoding.UTF8.GetBytes(text.AsSpan(i, 1), bytes.GetSpan(4)));
            }
        }

        return Encoding.UTF8.GetString(bytes.WrittenSpan);
    }

    /// <summary>Writes <c>grpc-timeout</c>: at most eight digits and a unit, rounded up, never 0.</summary>
    public static string FormatTimeout(TimeSpan timeout)
    {
        const long MaxEightDigits = 99_999_999;
        var ms = Math.Max(1, (long)Math.Ceiling(timeout.TotalMilliseconds));
        if (ms <= MaxEightDigits)
        {
            return $"{ms}m";
        }

        var seconds = (ms + 999) / 1000;
        if (seconds <= MaxEightDigits)
        {
            return $"{seconds}S";
        }

        var hours = (seconds + 3599) / 3600;
        return $"{Math.Min(MaxEightDigits, hours)}H";
    }

    /// <summary>Reads <c>grpc-timeout</c>. False if the protocol does not allow the text.</summary>
    public static bool TryParseTimeout(ReadOnlySpan<char> text, out TimeSpan timeout)
    {
        timeout = default;
        if (text.Length is < 2 or > 9 || !long.TryParse(text[..^1], NumberStyles.None, CultureInfo.InvariantCulture, out var count))
        {
            return false;
        }

        // Rounds nanoseconds up to a tick of 100 ns, so that only 0 means "already over".
        long? ticks = text[^1] switch
        {
            'H' => count * TimeSpan.TicksPerHour,
            'M' => count * TimeSpan.TicksPerMinute,
            'S' => count * TimeSpan.TicksPerSecond,
            'm' => count * TimeSpan.TicksPerMillisecond,
            'u' => count * TimeSpan.TicksPerMicrosecond,
            'n' => (count + 99) / 100,
            _ => null,
        };
        timeout = new TimeSpan(ticks ?? 0);
        return ticks is not null;
    }

    private static bool StartsWithEscape(ReadOnlySpan<char> text) =>
        text is ['%', var high, var low, ..] && char.IsAsciiHexDigit(high) && char.IsAsciiHexDigit(low);
}
