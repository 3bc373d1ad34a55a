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
        var result = new TextBuilder();
        var argumentIndex = 0; // The last argument that was used. Argument 0 is the format.
        var rest = call.Text(0).AsSpan();
        while (rest.IndexOf('%') is >= 0 and var at)
        {
            if (rest[at..].StartsWith("%%"))
            {
                result.Add(rest[..(at + 1)]); // Includes one of the two percent signs.
                rest = rest[(at + 2)..];
                continue;
            }

            result.Add(rest[..at]);
            rest = rest[(at + 1)..];
            argumentIndex++;
            if (argumentIndex >= call.ArgumentCount)
            {
                throw call.BadArgument(argumentIndex, "no value");
            }

            Budget.Current.Spend(Budget.ValueSteps);
            result.Add(TakeDirective(ref rest).Apply(call, argumentIndex));
        }

        return result.Add(rest).Build();
    }

    /// <summary>Parses the directive after a <c>%</c>, and removes it from the rest of the format.</summary>
    private static StringFormat TakeDirective(ref ReadOnlySpan<char> rest)
    {
        var flags = LeadingRun(rest, AllFlags);
        if (flags.Length > AllFlags.Length)
        {
            throw ScriptError.Of("invalid format (repeated flags)");
        }

        rest = rest[flags.Length..];
        var width = TakeNumber(ref rest);
        int? precision = null;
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
        var digits = LeadingRun(rest, "0123456789");
        if (digits.Length > 2)
        {
            throw ScriptError.Of("invalid format (width or precision too long)");
        }

        rest = rest[digits.Length..];
        return digits.IsEmpty ? 0 : int.Parse(digits);
    }

    /// <summary>The longest prefix of a text that consists only of the given characters.</summary>
    private static ReadOnlySpan<char> LeadingRun(ReadOnlySpan<char> text, string characters) => text[..^text.TrimStart(characters).Length];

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

    private string Apply(Call call, int argumentIndex) => Kind switch
    {
        'q' => Quoted(call.Text(argumentIndex)),
        's' => Padded("", Truncated(call.Text(argumentIndex)), mayHaveZeros: false),
        'c' => Padded("", ((char)(byte)call.Integer(argumentIndex)).ToString(), mayHaveZeros: false),
        'd' or 'i' => Signed(Numbers.ToLong(call.Number(argumentIndex))),
        'u' or 'o' or 'x' or 'X' => Unsigned(Numbers.ToBits(call.Number(argumentIndex))),
        'e' or 'E' or 'f' or 'g' or 'G' => Fraction(call.Number(argumentIndex)),
        _ => throw ScriptError.Of($"invalid option '%{Kind}' to 'format'"),
    };

    private string Truncated(string text) => Precision < text.Length ? text[..Precision.Value] : text;

    private string SignOf(bool isNegative) => isNegative switch
    {
        true => "-",
        _ when Has('+') => "+",
        _ when Has(' ') => " ",
        _ => "",
    };

    private string Signed(long number) => PaddedInteger(SignOf(number < 0), number.ToString().TrimStart('-'));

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
        return PaddedInteger(radixPrefix, digits);
    }

    private string PaddedInteger(string prefix, string digits) =>
        Padded(prefix, digits.TrimStart('0').PadLeft(Precision ?? 1, '0'), mayHaveZeros: Precision is null);

    private string Fraction(double number)
    {
        var magnitude = Math.Abs(number);
        var precision = Precision ?? 6;
        var digits = Kind is 'g' or 'G' || !double.IsFinite(number)
            ? Numbers.Format(magnitude, Math.Max(1, precision))
            : magnitude.ToString($"{Kind}{precision}");
        if (digits is [.., '+' or '-', '0', _, _])
        {
            digits = digits.Remove(digits.Length - 3, 1); // .NET pads an exponent to three digits, and C to two.
        }

        Budget.Current.Spend(digits.Length * 8);
        var body = Kind is 'E' or 'G' ? digits.ToUpperInvariant() : digits;
        return Padded(SignOf(double.IsNegative(number)), body, mayHaveZeros: double.IsFinite(number));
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
