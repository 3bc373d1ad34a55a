using System.Text;
using Flotilla.Server;

namespace Flotilla.Cli.Load;

/// <summary>Recognizes the row of sums that spreadsheets and reports put below a table.</summary>
internal static class TotalRow
{
    private static readonly HashSet<string> Labels = new(StringComparer.OrdinalIgnoreCase)
    {
        "total", "totals", "subtotal", "sub-total", "sum", "summe", "gesamt", "gesamtsumme", "gesamtergebnis", "insgesamt", "ergebnis",
        "totale", "totaal", "totalt", "somme", "suma", "summa", "razem", "итог", "итого", "合計", "合计", "总计",
    };

    /// <summary>A warning if the last record of a table looks like a total; otherwise null.</summary>
    public static string? Remark(in InputRecord last)
    {
        var key = Encoding.UTF8.GetString(last.Key);
        var value = Encoding.UTF8.GetString(last.Value);
        var hasLabel = key.Split(' ').Any(static word => Labels.Contains(word.Trim(':', '.', '*', '=', '"', '(', ')')));
        var mayBeSum = value.Any(char.IsAsciiDigit) || !value.Any(char.IsLetter);
        return hasLabel && mayBeSum
            ? $"the last row looks like a total (line {last.Line}: '{Printable.Field(key)}'), and is stored as a record, too: "
                + "delete its key if it is one"
            : null;
    }
}
