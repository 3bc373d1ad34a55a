namespace Flotilla.Scripts.Libraries;

/// <summary>
/// Implements Lua's <c>string.format</c>, which follows C's <c>printf</c>. An instance is one parsed directive, such as <c>%-8.2f</c>,
/// whose last letter is the <c>Kind</c>.
/// </summary>
internal readonly record struct StringFormat(string Flags, int Width, int? Precision, char Kind)
{
    private const string AllFlags = "-+ #0";

    public static LuaValue Format(Call call)
    {
        var (result, index) = (new TextBuilder(), 0);
        var rest = call.Text(0).AsSpan();
        while (rest.IndexOf('%') is >= 0 and var at)
        {
            var isLiteral = rest[(at + 1)..].StartsWith('%');
            result.Add(rest[..(isLiteral ? at + 1 : at)]);
            rest = rest[(isLiteral ? at + 2 : at + 1)..];
            if (!isLiteral)
            {
                index++;
                if (index >= call.ArgumentCount)
                {
                    throw call.BadArgument(index, "no value");
                }

                Budget.Current.Spend(Budget.ValueSteps);
                result.Add(Take(ref rest).Apply(call, index));
            }
        }

        return result.Add(rest).Build();
    }

    /// <summary>Parses the directive after a <c>%</c>, and removes it from the rest of the format.</summary>
    private static StringFormat Take(ref ReadOnlySpan<char> rest)
    {
        var flags = rest[..^rest.TrimStart(AllFlags).Length];
        rest = flags.Length <= AllFlags.Length ? rest[flags.Length..] : throw ScriptError.Of("invalid format (repeated flags)");
        var (width, precision) = (TakeNumber(ref rest), (int?)null);
        if (rest.StartsWith('.'))
        {
            rest = rest[1..];
            precision = TakeNumber(ref rest);
        }

        var kind = rest.IsEmpty ? throw ScriptError.Of("invalid option '%' to 'format'") : rest[0];
        rest = rest[1..];
        return new(flags.ToString(), width, precision, kind);
    }

    private static int TakeNumber(scoped ref ReadOnlySpan<char> rest)
    {
        var digits = rest[..^rest.TrimStart("0123456789").Length];
        rest = digits.Length <= 2 ? rest[digits.Length..] : throw ScriptError.Of("invalid format (width or precision too long)");
        return digits.IsEmpty ? 0 : int.Parse(digits);
    }

    private static string Quoted(string text)
    {
        var quoted = new TextBuilder().Add('"');
        foreach (var character in text)
        {
            _ = character switch
            {
                '"' or '\\' or '\n' => quoted.Add('\\').Add(character),
                '\r' => quoted.Add("\\r"),
                '\0' => quoted.Add("\\000"),
                _ => quoted.Add(character),
            };
        }

        return quoted.Add('"').Build();
    }

    private bool Has(char flag) => Flags.Contains(flag, StringComparison.Ordinal);

    private string Apply(Call call, int index) => Kind switch
    {
        'q' => Quoted(call.Text(index)),
        's' => Padded("", call.Text(index) is var text && Precision < text.Length ? text[..Precision.Value] : text, mayHaveZeros: false),
        'c' => Padded("", ((char)(byte)call.Integer(index)).ToString(), mayHaveZeros: false),
        'd' or 'i' => Signed(Numbers.ToLong(call.Number(index))),
        'u' or 'o' or 'x' or 'X' => Unsigned(Numbers.ToBits(call.Number(index))),
        'e' or 'E' or 'f' or 'g' or 'G' => Fraction(call.Number(index)),
        _ => throw ScriptError.Of($"invalid option '%{Kind}' to 'format'"),
    };

    private string SignOf(bool isNegative) => isNegative ? "-" : Has('+') ? "+" : Has(' ') ? " " : "";

    private string Signed(long number) => Whole(SignOf(number < 0), number.ToString().TrimStart('-'));

    private string Unsigned(ulong number)
    {
        var radixPrefix = Kind switch
        {
            _ when !Has('#') || number == 0 => "",
            'u' => "",
            'o' => "0",
            _ => $"0{Kind}",
        };
        var digits = Kind switch
        {
            'o' => Convert.ToString((long)number, 8),
            'u' => number.ToString("d"),
            _ => number.ToString($"{Kind}"),
        };
        return Whole(radixPrefix, digits);
    }

    private string Whole(string prefix, string digits) =>
        Padded(prefix, digits.TrimStart('0').PadLeft(Precision ?? 1, '0'), mayHaveZeros: Precision is null);

    private string Fraction(double number)
    {
        var (size, precision) = (Math.Abs(number), Precision ?? 6);
        var digits = Kind is 'g' or 'G' || !double.IsFinite(number) ? Numbers.Format(size, Math.Max(1, precision))
            : size.ToString($"{Kind}{precision}");
        digits = digits is [.., '+' or '-', '0', _, _] ? digits.Remove(digits.Length - 3, 1) : digits; // C has two digits in an exponent.
        Budget.Current.Spend(digits.Length * 8);
        return Padded(SignOf(double.IsNegative(number)), Kind is 'E' or 'G' ? digits.ToUpperInvariant() : digits, double.IsFinite(number));
    }

    /// <summary>Pads to the width: on the right for the flag '-', with zeros after the prefix for '0', and else on the left.</summary>
    private string Padded(string prefix, string body, bool mayHaveZeros)
    {
        if (Has('-'))
        {
            return (prefix + body).PadRight(Width);
        }

        return Has('0') && mayHaveZeros
            ? prefix + body.PadLeft(Math.Max(0, Width - prefix.Length), '0')
            : (prefix + body).PadLeft(Width);
    }
}
