using System.Text;

namespace Flotilla.Scripts;

/// <summary>
/// Builds a Lua string, with one character for each byte, and charges the time and memory to the script's <see cref="Budget"/>.
/// </summary>
internal sealed class TextBuilder
{
    private readonly StringBuilder _text = new();
    private readonly Budget _budget = Budget.Current;

    public int Length => _text.Length;

    public TextBuilder Add(ReadOnlySpan<char> part)
    {
        Grow(part.Length);
        _text.Append(part);
        return this;
    }

    public TextBuilder Add(char character, int count = 1)
    {
        Grow(count);
        _text.Append(character, count);
        return this;
    }

    /// <summary>Adds the lowest bytes of a number, and zeros if it has too few.</summary>
    public TextBuilder AddBits(ulong bits, int bytes, bool isBigEndian = true)
    {
        for (var i = 0; i < bytes; i++)
        {
            var place = isBigEndian ? bytes - 1 - i : i;
            Add(place < sizeof(ulong) ? (char)(byte)(bits >> (8 * place)) : '\0');
        }

        return this;
    }

    /// <summary>The reverse of <see cref="AddBits"/>.</summary>
    public static ulong BitsOf(ReadOnlySpan<char> bytes, bool isBigEndian = true)
    {
        var bits = 0UL;
        for (var i = 0; i < bytes.Length; i++)
        {
            bits = (bits << 8) | bytes[isBigEndian ? i : bytes.Length - 1 - i];
        }

        return bits;
    }

    /// <summary>Reads a signed number from its bytes.</summary>
    public static long SignedOf(ReadOnlySpan<char> bytes, bool isBigEndian = true)
    {
        var unusedBits = 8 * Math.Max(0, sizeof(long) - bytes.Length);
        return (long)BitsOf(bytes, isBigEndian) << unusedBits >> unusedBits; // The two shifts extend the sign.
    }

    public string Build()
    {
        _budget.ReserveText(Length);
        return _text.ToString();
    }

    private void Grow(long count)
    {
        _budget.SpendText(count);
        if (Length + count > Budget.MaxTextLength)
        {
            _budget.ReserveText(Length + count); // Stops the script, because the text is too long.
        }
    }
}
