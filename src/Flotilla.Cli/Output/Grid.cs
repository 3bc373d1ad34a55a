using Flotilla.Server;
using Spectre.Console;

namespace Flotilla.Cli.Output;

/// <summary>Rows with a header: a table on a terminal, otherwise tab-separated lines for tools such as <c>cut</c> and <c>awk</c>.</summary>
internal sealed class Grid(string title, params string[] columns)
{
    private const int LeftBorderWidth = 1;

    /// <summary>Each column has a space on both sides, and a border on its right.</summary>
    private const int ColumnFrameWidth = 3;

    private readonly List<string[]> _rows = [];

    /// <summary>Columns to hide on a narrow terminal, in the order in which they are hidden.</summary>
    public IReadOnlyList<string> Spare { get; init; } = [];

    /// <summary>A line below the table on a terminal; null for none.</summary>
    public string? Caption { get; init; }

    /// <summary>Adds a row.</summary>
    public void Add(params string[] cells) => _rows.Add(cells);

    /// <summary>Writes the rows in the form that suits the output.</summary>
    public void Write(Shell shell)
    {
        if (shell.OutIsTerminal)
        {
            var console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(shell.Out) });
            console.Profile.Width = shell.Width;
            console.Write(ToTable(shell.Width));
            return;
        }

        shell.Out.WriteLine("#" + string.Join('\t', columns));
        foreach (var row in _rows)
        {
            shell.Out.WriteLine(string.Join('\t', row.Select(cell => Printable.Field(cell))));
        }
    }

    /// <summary>Builds a table for a terminal of this width.</summary>
    public Table ToTable(int width = int.MaxValue)
    {
        var shown = Enumerable.Range(0, columns.Length)
            .Select(i => (Name: columns[i], Cells: _rows.ConvertAll(row => Printable.Field(row[i]))))
            .ToList();
        foreach (var spare in Spare)
        {
            var tableWidth = LeftBorderWidth + shown.Sum(static column => WidthOf(column.Name, column.Cells));
            if (tableWidth <= width)
            {
                break;
            }

            shown.RemoveAll(column => string.Equals(column.Name, spare, StringComparison.Ordinal));
        }

        var table = new Table { Title = new TableTitle(Markup.Escape(title)), Border = TableBorder.Rounded };
        table.Caption = Caption is null ? null : new TableTitle(Markup.Escape(Caption));
        foreach (var (name, cells) in shown)
        {
            var heading = new Text(name, new Style(decoration: Decoration.Bold));
            table.AddColumn(new TableColumn(heading) { Alignment = cells.TrueForAll(IsNumber) ? Justify.Right : Justify.Left });
        }

        for (var i = 0; i < _rows.Count; i++)
        {
            table.AddRow(shown.Select(column => new Text(column.Cells[i])));
        }

        return table;
    }

    private static int WidthOf(string heading, List<string> cells) =>
        ColumnFrameWidth + cells.Append(heading).Max(static text => text.Length);

    // In a column of numbers, "-" stands for a missing number, and "~" marks an estimate.
    private static bool IsNumber(string cell) => cell is "-" || !cell.AsSpan().TrimStart('~').ContainsAnyExceptInRange('0', '9');
}
