using System.Text;
using CsvHelper;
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
    private readonly CsvReader _rows;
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
        _rows = CsvReader.Create(new QuotePaddingFilter(bytes, header.Separator[0]), new CsvReaderOptions
        {
            Separator = header.Separator[0],
            HasHeader = false,
            TrimWhitespace = header.IsAligned,
            WhitespaceCharacters = " ",
            TrackLineNumbers = true,
            OnMalformedRecord = _ => _rowHasMisplacedQuote = true,
            MaxRecordSize = MaxLineBytes, // An unclosed quote would otherwise take the rest of the file.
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

    /// <summary>The first line of the present row.</summary>
    private long FirstLine => _header.Above.Lines + _rows.LineNumber;

    /// <summary>The last line of the present row.</summary>
    private long LastLine
    {
        get
        {
            var row = _rows.RawRecord;
            var lineBreaks = row.Count((byte)'\n') + row.Count((byte)'\r') - row.Count("\r\n"u8);
            return FirstLine + lineBreaks;
        }
    }

    /// <inheritdoc/>
    protected override async ValueTask<InputRecord?> NextAsync(CancellationToken cancel)
    {
        cancel.ThrowIfCancellationRequested();
        while (await ReadRowAsync(cancel))
        {
            var cells = Cells();
            if (Array.Exists(cells, static cell => cell.Text.Length > ReplicaOptions.LongestValueBytes))
            {
                throw CellTooLong(_rows.LineNumber);
            }

            if (_isPastHeader && Array.Exists(cells, static cell => !string.IsNullOrWhiteSpace(cell.Text)))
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

    private async ValueTask<bool> ReadRowAsync(CancellationToken cancel)
    {
        _rowHasMisplacedQuote = false;
        try
        {
            return await _rows.ReadAsync(cancel);
        }
        catch (CsvFormatException problem)
        {
            throw CellTooLong(problem.LineNumber);
        }
    }

    private IOException CellTooLong(long firstLine) =>
        new($"line {_header.Above.Lines + firstLine}: a cell is longer than any value may be. Is a closing quote missing?");

    private static string Name(string separator) => separator[0] switch
    {
        ',' => "comma",
        ';' => "semicolon",
        '|' => "bar",
        _ => "tab",
    };

    private static string TextOf(string cell) => Encoding.UTF8.GetString(Encoding.Latin1.GetBytes(cell));

    /// <summary>Returns the cells of the current row, corrected for irregular spaces after the separators.</summary>
    private Cell[] Cells()
    {
        // A row of nothing but separators would take far more memory than its bytes.
        if (_rows.FieldCount > ReplicaOptions.LongestKeyBytes + ReplicaOptions.LongestValueBytes)
        {
            throw CellTooLong(_rows.LineNumber);
        }

        var cells = new Cell[_rows.FieldCount];
        for (var i = 0; i < cells.Length; i++)
        {
            var text = _rows.GetString(i);
            cells[i] = text.StartsWith(QuotePaddingFilter.QuotedMark) ? new(text[1..], IsQuoted: true) : new(text, IsQuoted: false);
        }

        if (_header.PadsPlainCells)
        {
            return [cells[0], .. cells[1..].Select(static cell => cell.WithoutLeadingSpace())];
        }

        if (_header.Separator.Length == 1)
        {
            return cells;
        }

        // If the separator is ", ", people may have left out the space in some rows. Such a row then has too few cells, so it is split at
        // the bare comma too.
        var joined = JoinAtBareSeparators(cells);
        var lacksSpace = joined.Length == 1 || (joined.Length < _header.Names.Length && KeyHasSeparator(joined));
        return lacksSpace && !HasQuotes(cells)
            ? [.. cells.Select(static (cell, i) => i == 0 ? cell : cell.WithoutLeadingSpace())]
            : joined;
    }

    /// <summary>The parser splits at each comma. But if the separator is ", ", a bare comma between unquoted texts is text too.</summary>
    private Cell[] JoinAtBareSeparators(Cell[] parts)
    {
        var cells = new List<Cell>();
        for (var (first, next) = (0, 1); first < parts.Length; first = next++)
        {
            while (next < parts.Length && !parts[first].IsQuoted && parts[next] is { IsQuoted: false, HasLeadingSpace: false })
            {
                next++;
            }

            var cell = parts[first] with { Text = string.Join(_header.Separator[0], parts[first..next].Select(static part => part.Text)) };
            cells.Add(first == 0 ? cell : cell.WithoutLeadingSpace());
        }

        return [.. cells];
    }

    private static bool HasQuotes(Cell[] cells) => Array.Exists(cells, static cell => cell.IsQuoted);

    private bool KeyHasSeparator(Cell[] cells) => _header.Key < cells.Length && cells[_header.Key].Text.Contains(_header.Separator[0]);

    /// <summary>Whether an unquoted cell follows a separator, and begins with a space.</summary>
    private static bool HasSpaceAfterSeparator(Cell[] cells, int column) => column > 0 && cells[column].HasLeadingSpace;

    private InputRecord Parse(Cell[] cells)
    {
        if (_rowHasMisplacedQuote)
        {
            return Bad("there is a quote in the middle of a cell: put the whole cell in quotes, and double the quotes inside it");
        }

        if (cells.Length > _header.Names.Length && Array.Exists(cells[_header.Names.Length..], static cell => cell.Text.Length > 0))
        {
            var separator = Name(_header.Separator);
            return Bad($"it has {cells.Length} cells for {_header.Names.Length} columns: put a value with a {separator} in it in quotes");
        }

        if (cells.Length <= Math.Max(_header.Key, _header.Value))
        {
            return Bad(cells.Length <= _header.Key ? "there is no key" : "there is no value");
        }

        var key = Encoding.Latin1.GetBytes(cells[_header.Key].Text);
        var value = Encoding.Latin1.GetBytes(cells[_header.Value].Text);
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
                ? Lifetime.Read(_header.Names[_header.Lifetime], TextOf(cells[_header.Lifetime].Text), point)
                : default;
            if (HasSpaceAfterSeparator(cells, _header.Key) || HasSpaceAfterSeparator(cells, _header.Value))
            {
                remark ??= "the space after the separator is stored as part of the key or value; remove it if that is not intended";
            }

            if (KeyHasSeparator(cells) && !HasQuotes(cells))
            {
                remark ??= $"a {Name(_header.Separator)} without a space after it is stored as part of the key";
            }

            return new InputRecord(LastLine, key, value, Expiry: expiry, Remark: remark) { MayLackValue = value.Length == 0 };
        }
        catch (FormatException wrong)
        {
            return Bad(wrong.Message);
        }
    }

    private InputRecord Bad(string problem)
    {
        // A row has several lines only if a quote in its first line has opened a cell. If that quote is never closed, the parser takes the
        // following rows for a part of the cell, and notices something only at the next quote.
        if (LastLine > FirstLine)
        {
            var end = _rows.RawRecord is [.., (byte)'\n' or (byte)'\r'] ? "the end of the input" : $"line {LastLine}";
            problem = $"a quote opens a cell that runs on to {end}. Is its closing quote missing? If not, {problem}";
        }

        return new InputRecord(FirstLine, [], [], problem);
    }

    /// <summary>A cell without its quotes. Each character stands for one byte.</summary>
    private readonly record struct Cell(string Text, bool IsQuoted)
    {
        /// <summary>Whether the cell is not in quotes, and begins with a space.</summary>
        public bool HasLeadingSpace => !IsQuoted && Text.StartsWith(' ');

        public Cell WithoutLeadingSpace() => HasLeadingSpace ? this with { Text = Text[1..] } : this;
    }
}
