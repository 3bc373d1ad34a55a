using System.Buffers.Text;

namespace Flotilla.Wire.Resp;

/// <summary>
/// Prints doubles as Redis does since version 7.2: the fewest digits that give the same number back. Whole numbers up to 2^62 have no
/// exponent, and most others only if they would need many zeros.
/// </summary>
public static class RespDouble
{
    /// <summary>The most bytes of a number.</summary>
    public const int MaxBytes = 32;

    /// <summary>Prints a number, and returns its length.</summary>
    public static int Write(double value, Span<byte> to)
    {
        if (!double.IsFinite(value))
        {
            var name = double.IsNaN(value) ? "nan"u8 : value > 0 ? "inf"u8 : "-inf"u8;
            name.CopyTo(to);
            return name.Length;
        }

        var at = 0;
        if (double.IsNegative(value))
        {
            to[at++] = (byte)'-';
            value = -value;
        }

        if (value <= 1L << 62 && Math.Truncate(value) == value)
        {
            _ = Utf8Formatter.TryFormat((long)value, to[at..], out var length);
            return at + length;
        }

        Span<byte> digits = stackalloc byte[MaxBytes];
        digits = digits[..ReadDigits(value, digits, out var zeros)];
        return at + WriteDigits(digits, zeros, to[at..]);
    }

    /// <summary>Finds the digits of a positive number, and how many zeros follow them; negative: how many are behind the point.</summary>
    private static int ReadDigits(double value, Span<byte> digits, out int zeros)
    {
        Span<byte> text = stackalloc byte[MaxBytes];
        _ = value.TryFormat(text, out var length, "R");
        text = text[..length];
        zeros = 0;
        var exponent = text.IndexOf((byte)'E');
        if (exponent >= 0)
        {
            _ = Utf8Parser.TryParse(text[(exponent + 1)..], out zeros, out _);
            text = text[..exponent];
        }

        var point = text.IndexOf((byte)'.');
        var count = 0;
        for (var i = 0; i < text.Length; i++)
        {
            if (i != point && (count > 0 || text[i] != '0'))
            {
                digits[count++] = text[i];
            }
        }

        zeros -= point < 0 ? 0 : text.Length - point - 1;
        while (digits[count - 1] == '0')
        {
            count--;
            zeros++;
        }

        return count;
    }

    private static int WriteDigits(ReadOnlySpan<byte> digits, int zeros, Span<byte> to)
    {
        var exponent = digits.Length + zeros - 1;
        if (zeros is >= 0 and < 8)
        {
            digits.CopyTo(to);
            to.Slice(digits.Length, zeros).Fill((byte)'0');
            return digits.Length + zeros;
        }

        if (zeros < 0 && (zeros > -7 || Math.Abs(exponent) < 4))
        {
            // At least one digit stands before the point.
            var leading = Math.Max(0, -exponent);
            to[..(leading + 1)].Fill((byte)'0');
            digits.CopyTo(to[leading..]);
            var whole = Math.Max(1, exponent + 1);
            to[whole..(leading + digits.Length)].CopyTo(to[(whole + 1)..]);
            to[whole] = (byte)'.';
            return leading + digits.Length + 1;
        }

        to[0] = digits[0];
        var at = 1;
        if (digits.Length > 1)
        {
            to[at++] = (byte)'.';
            digits[1..].CopyTo(to[at..]);
            at += digits.Length - 1;
        }

        to[at++] = (byte)'e';
        to[at++] = (byte)(exponent < 0 ? '-' : '+');
        _ = Utf8Formatter.TryFormat(Math.Abs(exponent), to[at..], out var length);
        return at + length;
    }
}
