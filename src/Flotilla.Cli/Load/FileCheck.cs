namespace Flotilla.Cli.Load;

/// <summary>Reads a whole file before anything is stored, so that errors are found while nothing has happened yet.</summary>
/// <param name="file">The file.</param>
/// <param name="name">Its name.</param>
/// <param name="encoding">The encoding, if the user gave one.</param>
/// <param name="done">The last line that an earlier load has done.</param>
/// <param name="choices">What the user has decided about duplicate keys and leases.</param>
internal sealed class FileCheck(Stream file, string name, string? encoding, long done, LoadChoices choices)
{
    private long _records;

    /// <summary>Records found so far. Thread-safe.</summary>
    public long Records => Interlocked.Read(ref _records);

    /// <summary>The first line with an error after the lines that are done, or null.</summary>
    public InputRecord? Bad { get; private set; }

    /// <summary>The unit of the line number in <see cref="Bad"/>: see <see cref="RecordReader.Unit"/>.</summary>
    public string Unit { get; private set; } = "line";

    /// <summary>A warning if the file is read as a table although it would also be valid as plain lines; otherwise null.</summary>
    public string? Remark { get; private set; }

    /// <summary>Reads the file, then goes back to its beginning.</summary>
    /// <param name="givenFormat">The format, if the user gave one.</param>
    /// <param name="cancel">Stops reading.</param>
    /// <returns>The format to load the file in; null to detect it from the beginning of the file.</returns>
    public async Task<RecordFormat?> RunAsync(RecordFormat? givenFormat, CancellationToken cancel)
    {
        var asLines = await ReadAsync(givenFormat, cancel);

        // Quotes together with errors or empty rows suggest that the file is a table from a spreadsheet, rather than plain lines.
        if (!asLines.MayBeTable)
        {
            return givenFormat;
        }

        // If the lines are valid as quoted cells, a spreadsheet has saved the file.
        var badAsLines = Bad;
        var recordsAsLines = Records;
        try
        {
            var asTable = await ReadAsync(RecordFormat.Csv, cancel);
            if (asTable.IsGood)
            {
                Remark = asLines.IsGood
                    ? "the file has a spreadsheet's empty rows, so quotes around cells are not stored; --format tsv keeps them"
                    : null;
                return RecordFormat.Csv;
            }
        }
        catch (IOException)
        {
            // The file is not a valid table either.
            file.Position = 0;
        }

        // Report the result of the first reading, as plain lines.
        Bad = badAsLines;
        _records = recordsAsLines;
        return givenFormat;
    }

    /// <summary>Reads the whole file in one format, sets <see cref="Bad"/> and <see cref="Records"/>, and rewinds the file.</summary>
    private async Task<(bool IsGood, bool MayBeTable)> ReadAsync(RecordFormat? format, CancellationToken cancel)
    {
        Bad = null;
        _records = 0;
        var isGood = true;
        using var reader = await RecordReader.OpenAsync(file, name, format, encoding, cancel);
        Unit = reader.Unit;
        using var check = new RecordCheck(choices, reader.Unit);
        while (await reader.ReadAsync(cancel) is { } parsed)
        {
            // Only a malformed record suggests another format. A duplicate key does not.
            isGood &= parsed.Problem is null;
            var record = check.Apply(parsed);
            if (record.Problem is null)
            {
                Interlocked.Increment(ref _records);
                continue;
            }

            if (record.Line > done)
            {
                Bad ??= record;
            }
        }

        file.Position = 0;
        if (reader is not LineReader { HasQuotes: true } lines)
        {
            return (isGood, MayBeTable: false);
        }

        return (isGood, MayBeTable: !isGood || lines.HasEmptyRows);
    }
}
