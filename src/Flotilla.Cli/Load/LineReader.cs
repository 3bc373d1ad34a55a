using System.Globalization;
using System.Text;

namespace Flotilla.Cli.Load;

/// <summary>Reads one record a line: key, tab and value, or a JSON object. Skips lines of only spaces and tabs.</summary>
/// <param name="text">The text.</param>
/// <param name="isJson">True if the lines are JSON.</param>
/// <param name="isSure">True if the user gave the format, so that no other format is considered.</param>
internal sealed class LineReader(InputText text, bool isJson, bool isSure) : RecordReader
{
    private readonly byte _lineEnd = DetectLineEnd(text.Head);
    private byte[] _buffer = new byte[64 << 10];

    // The unread bytes are those from _start to _end in the buffer.
    private int _start;
    private int _end;
    private bool _inputHasEnded;
    private long _line;
    private long _records;
    private long _valuesWithTabs;
    private long _quotedRecords;
    private long _firstQuotedLine;
    private long? _headerLikeLine;

    /// <inheritdoc/>
    public override string Form => text.Encoding + (isJson ? ", JSON lines" : ", tab-separated");

    /// <summary>True if a key or value begins with a quote, so the file may come from a spreadsheet.</summary>
    public bool HasQuotes { get; private set; }

    /// <summary>True if a skipped line begins with a tab, which is how a spreadsheet saves an empty row.</summary>
    public bool HasEmptyRows { get; private set; }

    /// <inheritdoc/>
    protected override bool HasRows => !isJson;

    /// <inheritdoc/>
    public override IEnumerable<string> Remarks
    {
        get
        {
            foreach (var remark in base.Remarks)
            {
                yield return remark;
            }

            if (_headerLikeLine is { } line)
            {
                yield return $"line {line}, \"key\" and \"value\", is stored as a record, too; --format csv reads it as a header row";
            }

            if (_quotedRecords > 0)
            {
                var count = _quotedRecords.ToString("N0", CultureInfo.InvariantCulture);
                yield return $"{count} records are stored with the quotes around key or value (line {_firstQuotedLine}); "
                    + $"--format csv removes the quotes";
            }

            if (_valuesWithTabs > 0 && _valuesWithTabs == _records)
            {
                yield return "every value has tabs in it; --format csv picks the key and value columns from a wider table, "
                    + "if the first row names them";
            }
        }
    }

    /// <inheritdoc/>
    protected override async ValueTask<InputRecord?> NextAsync(CancellationToken cancel)
    {
        while (true)
        {
            // Read until the buffer has a line end. The bytes that were already searched are not searched again.
            var searched = 0;
            var lineEndAt = FindLineEnd(searched);
            while (lineEndAt < 0 && !_inputHasEnded)
            {
                searched = _end - _start;
                if (searched > MaxLineBytes)
                {
                    return await SkipLongLineAsync(cancel);
                }

                await FillAsync(cancel);
                lineEndAt = FindLineEnd(searched);
            }

            // The last line of the input may lack its line end.
            var hasLineEnd = lineEndAt >= 0;
            var lineLength = hasLineEnd ? lineEndAt : _end - _start;
            if (!hasLineEnd && lineLength == 0)
            {
                return null;
            }

            var line = _buffer.AsMemory(_start, lineLength);
            _start += lineLength + (hasLineEnd ? 1 : 0);
            _line++;
            if (line.Length > 0 && line.Span[^1] == '\r')
            {
                line = line[..^1];
            }

            if (!IsBlank(line.Span))
            {
                return Parse(line);
            }

            HasEmptyRows |= line.Span.StartsWith((byte)'\t');
        }
    }

    /// <inheritdoc/>
    public override void Dispose() => text.All.Dispose();

    /// <summary>
    /// Old Macs, and Excel's "CSV (Macintosh)", end lines with CR alone. The file is read that way if no other line end is near
    /// and the text after the first CR looks like a record.
    /// </summary>
    private static byte DetectLineEnd(ReadOnlySpan<byte> head)
    {
        var end = head.IndexOf((byte)'\r');
        if (end < 0 || head.Contains((byte)'\n'))
        {
            return (byte)'\n';
        }

        var afterFirstLine = head[(end + 1)..].TrimStart((byte)'\r');
        var secondLineEnd = afterFirstLine.IndexOf((byte)'\r');
        var secondLine = secondLineEnd < 0 ? afterFirstLine : afterFirstLine[..secondLineEnd];
        var looksLikeRecord = secondLine.Contains((byte)'\t') || secondLine is [(byte)'{', ..];
        return looksLikeRecord ? (byte)'\r' : (byte)'\n';
    }

    /// <summary>The offset of the first line end in the unread bytes, or -1. Skips the first <paramref name="searched"/> bytes.</summary>
    private int FindLineEnd(int searched)
    {
        var found = _buffer.AsSpan((_start + searched).._end).IndexOf(_lineEnd);
        return found < 0 ? -1 : searched + found;
    }

    private async ValueTask FillAsync(CancellationToken cancel)
    {
        if (_start > 0)
        {
            _buffer.AsSpan(_start, _end - _start).CopyTo(_buffer);
            _end -= _start;
            _start = 0;
        }

        if (_end == _buffer.Length)
        {
            Array.Resize(ref _buffer, _buffer.Length * 2);
        }

        var read = await text.All.ReadAsync(_buffer.AsMemory(_end), cancel);
        _end += read;
        _inputHasEnded = read == 0;
    }

    private async ValueTask<InputRecord?> SkipLongLineAsync(CancellationToken cancel)
    {
        while (true)
        {
            var length = _buffer.AsSpan(_start, _end - _start).IndexOf(_lineEnd);
            _start += length < 0 ? _end - _start : length + 1;
            if (length >= 0 || _inputHasEnded)
            {
                _line++;
                return Bad($"the line is longer than {MaxLineBytes >> 20} MiB");
            }

            await FillAsync(cancel);
        }
    }

    private bool IsBlank(ReadOnlySpan<byte> line)
    {
        if (line.ContainsAnyExcept(" \t"u8))
        {
            return false;
        }

        // With --format tsv, spaces before a tab are a key like any other.
        var isExactTsv = isSure && !isJson;
        var hasKeyOfSpaces = isExactTsv && line.IndexOf((byte)'\t') > 0;
        return !hasKeyOfSpaces;
    }

    private InputRecord Parse(ReadOnlyMemory<byte> line)
    {
        if (text.RefusalOf(line.Span, mustBeText: isJson) is { } problem)
        {
            return Bad(problem);
        }

        return isJson ? JsonRecord.Parse(line, _line) : ParseTsv(line.Span);
    }

    private InputRecord ParseTsv(ReadOnlySpan<byte> line)
    {
        var tab = line.IndexOf((byte)'\t');
        if (tab < 0)
        {
            HasQuotes |= !isSure && line.StartsWith((byte)'"'); // A quoted key may span lines.
            var hint = line.IndexOfAny(",;|"u8) < 0 ? "" : "; --format csv reads tables whose first row names the columns key and value";
            return Bad($"expected key<TAB>value, but there is no tab{hint}");
        }

        if (tab == 0)
        {
            return Bad("expected key<TAB>value, but the key is empty");
        }

        var key = line[..tab];
        var value = line[(tab + 1)..];
        if (!isSure && CheckForSpreadsheetCells(key, value) is { } problem)
        {
            return Bad(problem);
        }

        return new InputRecord(_line, key.ToArray(), value.ToArray()) { MayLackValue = !value.ContainsAnyExcept((byte)'\t') };
    }

    /// <summary>
    /// Counts the signs that the line is a row of a spreadsheet, for <see cref="Remarks"/>. Returns an error if it certainly is one.
    /// </summary>
    private string? CheckForSpreadsheetCells(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        _records++;
        _valuesWithTabs += value.Contains((byte)'\t') ? 1 : 0;
        if (_records == 1 && Ascii.EqualsIgnoreCase(key, "key"u8) && Ascii.EqualsIgnoreCase(value, "value"u8))
        {
            _headerLikeLine = _line;
        }

        if (key[0] != '"' && value is not [(byte)'"', ..])
        {
            return null;
        }

        HasQuotes = true;
        var isKeyQuoted = IsQuotedCell(key, out var isKeyEscaped);
        var isValueQuoted = IsQuotedCell(value, out var isValueEscaped);
        if (isKeyEscaped || isValueEscaped)
        {
            return "it has quotes as spreadsheets write them; --format csv reads them, --format tsv stores them unchanged";
        }

        if (isKeyQuoted || isValueQuoted)
        {
            _quotedRecords++;
            if (_quotedRecords == 1)
            {
                _firstQuotedLine = _line;
            }
        }

        return null;
    }

    /// <summary>
    /// True if the text is in quotes as a whole. <paramref name="isEscaped"/> is true if it contains doubled quotes, which only
    /// programs write.
    /// </summary>
    private static bool IsQuotedCell(ReadOnlySpan<byte> text, out bool isEscaped)
    {
        isEscaped = false;

        // Inside a quoted cell, every quote must be one of a doubled pair.
        if (text is not [(byte)'"', .. var inner, (byte)'"'] || inner.Count((byte)'"') != 2 * inner.Count("\"\""u8))
        {
            return false;
        }

        isEscaped = inner.Contains((byte)'"');
        return true;
    }

    private InputRecord Bad(string problem) => new(_line, [], [], problem);
}
