namespace Flotilla.Wire.Resp;

/// <summary>Reads integers as strictly as Redis: no plus sign, no leading zero, no minus zero, nothing around the digits.</summary>
public static class RespInteger
{
    /// <summary>False if the text is not an integer of 64 bits.</summary>
    public static bool TryParse(ReadOnlySpan<byte> text, out long value)
    {
        value = 0;
        var isNegative = !text.IsEmpty && text[0] == '-';
        var digits = isNegative ? text[1..] : text;
        if (digits.IsEmpty || digits.Length > 19)
        {
            return false;
        }

        // Only the text "0" may have a zero as its first digit. This also rejects "-0".
        if (digits[0] == '0' && text.Length > 1)
        {
            return false;
        }

        // 19 digits fit into 64 bits without a sign.
        ulong magnitude = 0;
        foreach (var digit in digits)
        {
            if (!char.IsAsciiDigit((char)digit))
            {
                return false;
            }

            magnitude = (magnitude * 10) + (ulong)(digit - '0');
        }

        value = isNegative ? (long)(0 - magnitude) : (long)magnitude;
        var maxMagnitude = isNegative ? (ulong)long.MaxValue + 1 : long.MaxValue;
        return magnitude <= maxMagnitude;
    }
}
