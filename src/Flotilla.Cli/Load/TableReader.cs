using System.Globalization;
using System.Text;
using CsvHelper;
using CsvHelper.Configuration;
using Flotilla.Server;
using Flotilla.Shards.Hosting;

namespace Flotilla.Cli.Load;

/// <summary>
/// Reads the records for <c>flotilla load</c> from a CSV or similar table, whose layout the <see cref="TableHeader"/> describes. Skips
/// empty rows.
/// </summary>
internal sealed class TableReader : RecordReader
{
    private const int BufferBytes = 64 << 10;
    private readonly InputText _text;
    private readonly TableHeader _header;
    private readonly CsvParser _rows;
    private bool _rowHasMisplacedQuote;
    private bool _isPastHeader;

    public TableReader(InputText text, TableHeader header)
    {
        _text = text;
        _header = header;
        _isPastHeader = !header.HasNames;
        Form = $"{text.Encoding}, {Name(header.Separator)}-separated";

        // Skips the lines above the header. They are already in memory, as part of the head.
        text.All.ReadExactly(new byte[header.Above.Bytes]);

        // Decode each byte as one character, so that cells come out as the original bytes.
        var bytes = new StreamReader(text.All, Encoding.Latin1, detectEncodingFromByteOrderMarks: false, BufferBytes);
        _rows = new CsvParser(new QuotePaddingFilter(bytes, header.Separator), new CsvConfiguration(CultureInfo.InvariantCulture)
        {
            Delimiter = header.Separator,
            TrimOptions = header.IsAligned ? TrimOptions.Trim : TrimOptions.None,
            BadDataFound = _ => _rowHasMisplacedQuote = true,
            MaxFieldSize = ReplicaOptions.LongestValueBytes, // An unclosed quote would otherwise take the rest of the file.
            BufferSize = BufferBytes,
        });
    }

    /// <inheritdoc/>
    public override string Form { get; }

    /// <inheritdoc/>
    public override IEnumerable<string> Remarks
    {
        get
        {
            foreach (var remark in base.Remarks)
            {
                yield return remark;
            }

            if (_header.Remark is { } above)
            {
                yield return above;
            }

            var unread = _header.Names.Where((name, i) => i != _header.Key && i != _header.Value && i != _header.Lifetime && name != "");
            if (unread.Any())
            {
                yield return $"these columns are not stored: {string.Join(", ", unread.Select(Printable.Field))}";
            }
        }
    }

    /// <inheritdoc/>
    protected override bool HasRows => true;

    private long Line => _header.Above.Lines + _rows.RawRow;

    private bool RowHasQuotes => _rows.RawRecord.Contains('"');

    /// <inheritdoc/>
    protected override async ValueTask<InputRecord?> NextAsync(CancellationToken cancel)
    {
        cancel.ThrowIfCancellationRequested();
        while (await ReadRowAsync())
        {
            // The parser reports a misplaced quote only when the cells are requested, so the flag is reset here.
            _rowHasMisplacedQuote = false;
            var cells = Cells();
            if (_isPastHeader && Array.Exists(cells, static cell => !string.IsNullOrWhiteSpace(cell)))
            {
                return Parse(cells);
            }

            // This row was the header, or it was empty.
            _isPastHeader = true;
        }

        return null;
    }

    /// <inheritdoc/>
    public override void Dispose() => _rows.Dispose();

    private async Task<bool> ReadRowAsync()
    {
        try
        {
            return await _rows.ReadAsync();
        }
        catch (MaxFieldSizeException problem)
        {
            throw new IOException(
                $"line {Line}: a cell is longer than any value may be. Is a closing quote missing?", problem);
        }
    }

    private static string Name(string separator) => separator[0] switch
    {
        ',' => "comma",
        ';' => "semicolon",
        '|' => "bar",
        _ => "tab",
    };

    private static string TextOf(string cell) => Encoding.UTF8.GetString(Encoding.Latin1.GetBytes(cell));

    /// <summary>Returns the cells of the current row, corrected for irregular spaces after the separators.</summary>
    private string[] Cells()
    {
        var cells = _rows.Record!;
        if (_header.PadsPlainCells)
        {
            return Array.ConvertAll(cells, cell => HasUnquotedLeadingSpace(cell) ? cell[1..] : cell);
        }

        // If the separator is ", ", people may have left out the space in some rows. The parser then finds too few cells, so such a row is
        // split again at the bare comma.
        var lacksSpace = cells.Length == 1 || (cells.Length < _header.Names.Length && KeyHasSeparator(cells));
        return lacksSpace && !RowHasQuotes ? [.. cells.SelectMany(cell => cell.Split(_header.Separator[0]))] : cells;
    }

    private bool KeyHasSeparator(string[] cells) => _header.Key < cells.Length && cells[_header.Key].Contains(_header.Separator[0]);

    /// <summary>Whether a cell of the present row begins with a space, and is not in quotes.</summary>
    private bool HasUnquotedLeadingSpace(string cell) =>
        cell.StartsWith(' ') && _rows.RawRecord.Contains(_header.Separator + cell, StringComparison.Ordinal);

    private InputRecord Parse(string[] cells)
    {
        if (_rowHasMisplacedQuote)
        {
            return Bad("there is a quote in the middle of a cell: put the whole cell in quotes, and double the quotes inside it");
        }

        if (cells.Length > _header.Names.Length && Array.Exists(cells[_header.Names.Length..], static cell => cell.Length > 0))
        {
            var separator = Name(_header.Separator);
            return Bad($"it has {cells.Length} cells for {_header.Names.Length} columns: put a value with a {separator} in it in quotes");
        }

        if (cells.Length <= Math.Max(_header.Key, _header.Value))
        {
            return Bad(cells.Length <= _header.Key ? "there is no key" : "there is no value");
        }

        var key = Encoding.Latin1.GetBytes(cells[_header.Key]);
        var value = Encoding.Latin1.GetBytes(cells[_header.Value]);
        if ((_text.RefusalOf(key) ?? _text.RefusalOf(value)) is { } problem)
        {
            return Bad(problem);
        }

        if (key.Length == 0)
        {
            return Bad("the key is empty");
        }

        try
        {
            var point = _header.Separator is [';', ..] ? PointMeaning.Unknown : PointMeaning.LikelyFraction;
            var hasLifetime = _header.Lifetime >= 0 && _header.Lifetime < cells.Length;
            var (expiry, remark) = hasLifetime
                ? Lifetime.Read(_header.Names[_header.Lifetime], TextOf(cells[_header.Lifetime]), point)
                : default;
            if (HasUnquotedLeadingSpace(cells[_header.Key]) || HasUnquotedLeadingSpace(cells[_header.Value]))
            {
                remark ??= "the space after the separator is stored as part of the key or value; remove it if that is not intended";
            }

            if (KeyHasSeparator(cells) && !RowHasQuotes)
            {
                remark ??= $"a {Name(_header.Separator)} without a space after it is stored as part of the key";
            }

            return new InputRecord(Line, key, value, Expiry: expiry, Remark: remark);
        }
        catch (FormatException wrong)
        {
            return Bad(wrong.Message);
        }
    }

    private InputRecord Bad(string problem) => new(Line, [], [], problem);
}
