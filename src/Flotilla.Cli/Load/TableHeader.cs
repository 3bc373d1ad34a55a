using System.Text;
using Flotilla.Server;

namespace Flotilla.Cli.Load;

/// <summary>The layout of a table, from the row that names the columns, among them <c>key</c> and <c>value</c>.</summary>
/// <param name="Separator">What stands between cells: a character, and a space if one follows it everywhere.</param>
/// <param name="Key">The column of the key, from 0.</param>
/// <param name="Value">The column of the value.</param>
/// <param name="Names">The names of all columns.</param>
internal sealed record TableHeader(string Separator, int Key, int Value, string[] Names)
{
    private const string Separators = ",;|\t";
    private const int MaxLinesAbove = 20;

    /// <summary>In tab-separated text the key comes first, and no names are needed.</summary>
    public static TableHeader Unnamed { get; } = new("\t", 0, 1, ["", ""]) { HasNames = false };

    /// <summary>False if the first row is a record.</summary>
    public bool HasNames { get; private init; } = true;

    /// <summary>True if cells are aligned with spaces, which do not belong to them.</summary>
    public bool IsAligned { get; private init; }

    /// <summary>True if a space, which does not belong to the cell, follows the separator except before a quote.</summary>
    public bool PadsPlainCells { get; private init; }

    /// <summary>The column of the lifetime, or -1.</summary>
    public int Lifetime { get; } = Array.FindIndex(Names, Load.Lifetime.IsNamed);

    /// <summary>The number of lines above the names, such as a title, and their length in bytes.</summary>
    public (int Lines, int Bytes) Above { get; private init; }

    /// <summary>A note for the user about the skipped lines; null if there is none.</summary>
    public string? Remark { get; private init; }

    /// <summary>Reads the first lines of a text. Null if none names the columns.</summary>
    public static TableHeader? Find(ReadOnlySpan<byte> text)
    {
        var lineStart = 0;
        var title = ""; // The last line of text above the current line.
        for (var linesAbove = 0; linesAbove <= MaxLinesAbove && lineStart < text.Length; linesAbove++)
        {
            var length = text[lineStart..].IndexOfAny("\r\n"u8);
            var lineEnd = length < 0 ? text.Length : lineStart + length;
            var line = Encoding.UTF8.GetString(text[lineStart..lineEnd]);
            var lineBreakBytes = text[lineEnd..].StartsWith("\r\n"u8) ? 2 : 1;
            var nextLineStart = lineEnd + lineBreakBytes;
            if (Read(line, nextLineStart < text.Length ? text[nextLineStart..] : []) is { } header)
            {
                return header with
                {
                    Above = (linesAbove, lineStart),
                    Remark = title == "" ? null
                        : $"the text above the header row was skipped (line {linesAbove}: '{Printable.Field(title)}')",
                };
            }

            // An empty row is not a title. Nor is the line "sep=;", in which Excel names the separator.
            var isEmptyRow = string.IsNullOrWhiteSpace(line.Trim(',', ';', '|', '\t'));
            if (!isEmptyRow && line is not ['s', 'e', 'p', '=', _])
            {
                title = line;
            }

            lineStart = nextLineStart;
        }

        return null;
    }

    /// <summary>Tries each separator on a line. Returns null if none yields the columns <c>key</c> and <c>value</c>.</summary>
    private static TableHeader? Read(string line, ReadOnlySpan<byte> textBelow)
    {
        foreach (var separator in Separators)
        {
            var cells = line.Split(separator);
            var names = Array.ConvertAll(cells, static cell => cell.Trim(' ', '"'));
            var key = Array.FindIndex(names, static name => name.Equals("key", StringComparison.OrdinalIgnoreCase));
            var value = Array.FindIndex(names, static name => name.Equals("value", StringComparison.OrdinalIgnoreCase));
            if (key >= 0 && value >= 0)
            {
                return WithSpacing(new TableHeader($"{separator}", key, value, names), cells, textBelow);
            }
        }

        return null;
    }

    /// <summary>Finds out which spaces around the separators are only layout, from the header's cells and the first row of data.</summary>
    private static TableHeader WithSpacing(TableHeader header, string[] headerCells, ReadOnlySpan<byte> textBelow)
    {
        // Several spaces after a separator, or any space before one, show that the columns are aligned.
        var isAligned = headerCells[1..].Any(static cell => cell.StartsWith("  ", StringComparison.Ordinal))
            || headerCells[..^1].Any(static cell => cell.EndsWith(' '));
        if (isAligned || !IsPadded(headerCells))
        {
            return header with { IsAligned = isAligned };
        }

        // The header has a space after each separator. The first row of data shows whether the records have that space too.
        var separator = header.Separator[0];
        var dataCells = OutsideQuotes(FirstLine(textBelow)).Split(separator);
        return textBelow.IsEmpty || IsPadded(dataCells)
            ? header with { Separator = $"{separator} " }
            : header with { PadsPlainCells = dataCells[1..].All(static cell => cell is [' ' or '"', ..]) };
    }

    /// <summary>True if a space follows each separator.</summary>
    private static bool IsPadded(string[] cells) => cells.Length > 1 && cells[1..].All(static cell => cell.StartsWith(' '));

    /// <summary>Removes the text between each pair of quotes, so that separators inside quoted cells do not count.</summary>
    private static string OutsideQuotes(string line) => string.Join('"', line.Split('"').Where(static (_, index) => index % 2 == 0));

    private static string FirstLine(ReadOnlySpan<byte> text)
    {
        text = text.TrimStart("\r\n\t "u8);
        var end = text.IndexOfAny("\r\n"u8);
        return Encoding.UTF8.GetString(end < 0 ? text : text[..end]);
    }
}
