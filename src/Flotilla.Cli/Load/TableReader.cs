using System.Globalization;
using System.Text;
using CsvHelper;
using CsvHelper.Configuration;
using Flotilla.Server;
using Flotilla.Shards;

namespace Flotilla.Cli.Load;

/// <summary>Reads records from the rows of a table. Skips empty rows.</summary>
internal sealed class TableReader : RecordReader
{
    private const int BufferBytes = 64 << 10;
    private readonly InputText _text;
    private readonly TableHeader _header;
    private readonly CsvParser _rows;
    private bool _isBroken;
    private bool _isBelowNames;

    public TableReader(InputText text, TableHeader header)
    {
        _text = text;
        _header = header;
        _isBelowNames = !header.HasNames;
        Form = $"{text.Encoding}, {Name(header.Separator)}-separated";

        text.All.ReadExactly(new byte[header.Above.Bytes]); // In memory already, as part of the head.

        // Decode each byte as one character, so that cells come out as the original bytes.
        var bytes = new StreamReader(text.All, Encoding.Latin1, detectEncodingFromByteOrderMarks: false, BufferBytes);
        _rows = new CsvParser(bytes, new CsvConfiguration(CultureInfo.InvariantCulture)
        {
            Delimiter = header.Separator,
            TrimOptions = header.IsAligned ? TrimOptions.Trim : TrimOptions.None,
            BadDataFound = _ => _isBroken = true,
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

    private long Line => _header.Above.Lines + _rows.RawRow;

    /// <inheritdoc/>
    protected override async ValueTask<InputRecord?> NextAsync(CancellationToken cancel)
    {
        cancel.ThrowIfCancellationRequested();
        while (await ReadRowAsync())
        {
            _isBroken = false;
            var cells = _rows.Record!;
            if (_isBelowNames && Array.Exists(cells, static cell => !string.IsNullOrWhiteSpace(cell)))
            {
                return Parse(cells);
            }

            _isBelowNames = true;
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
                $"line {Line}: a cell is longer than any value may be. Is there a quote that nobody closes?", problem);
        }
    }

    private static string Name(string separator) => separator[0] switch
    {
        ',' => "comma",
        ';' => "semicolon",
        '|' => "bar",
        _ => "tab",
    };

    private InputRecord Parse(string[] cells)
    {
        if (_isBroken)
        {
            return Bad("a quote stands in the middle of a cell: put the whole cell in quotes, and double those in it");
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

        var (key, value) = (Encoding.Latin1.GetBytes(cells[_header.Key]), Encoding.Latin1.GetBytes(cells[_header.Value]));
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
            var (expiry, remark) = _header.Lifetime >= 0 && _header.Lifetime < cells.Length
                ? Lifetime.Read(_header.Names[_header.Lifetime], cells[_header.Lifetime], point) : default;
            return new InputRecord(Line, key, value, Expiry: expiry, Remark: remark);
        }
        catch (FormatException wrong)
        {
            return Bad(wrong.Message);
        }
    }

    private InputRecord Bad(string problem) => new(Line, [], [], problem);
}
