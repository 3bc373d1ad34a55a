using System.Text;

namespace Flotilla.Cli.Load;

/// <summary>
/// Removes the spaces and tabs around the quoted cells of a table, as in <c>a, "b, c"</c>. The parser's own trimming would also remove the
/// spaces of unquoted cells, which belong to their values. Also begins each quoted cell with <see cref="QuotedMark"/>, because the parser
/// does not tell which cells were quoted.
/// </summary>
/// <param name="table">The table. It is disposed of with the filter.</param>
/// <param name="separator">The character between cells.</param>
internal sealed class QuotePaddingFilter(TextReader table, char separator) : TextReader
{
    /// <summary>A character that the table can't contain, since each of its characters stands for one byte.</summary>
    public const char QuotedMark = '\u0100';

    private const int MaxPadding = 4096;

    private readonly StringBuilder _output = new();

    // Spaces and tabs at the edge of a cell. They are held back until the next character shows whether they surround a quoted cell.
    private readonly StringBuilder _padding = new();
    private Place _place = Place.CellStart;
    private bool _hasEnded;

    private enum Place
    {
        CellStart,
        InPlainCell,
        InQuotes,
        AfterQuotes,
    }

    /// <inheritdoc/>
    public override int Read() => throw new NotSupportedException("The table is read asynchronously.");

    /// <inheritdoc/>
    public override async ValueTask<int> ReadAsync(Memory<char> buffer, CancellationToken cancellationToken = default)
    {
        while (_output.Length == 0 && !_hasEnded)
        {
            // The caller's buffer serves as scratch space for the unfiltered text.
            var read = await table.ReadAsync(buffer, cancellationToken);
            foreach (var character in buffer.Span[..read])
            {
                Filter(character);
            }

            if (read == 0)
            {
                _hasEnded = true;
                EndPadding(isKept: _place != Place.AfterQuotes);
            }
        }

        var length = Math.Min(buffer.Length, _output.Length);
        _output.CopyTo(0, buffer.Span, length);
        _output.Remove(0, length);
        return length;
    }

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        table.Dispose();
        base.Dispose(disposing);
    }

    private void Filter(char character)
    {
        if (_place == Place.InQuotes)
        {
            _place = character == '"' ? Place.AfterQuotes : Place.InQuotes;
        }
        else if (character == separator || character is '\r' or '\n')
        {
            EndPadding(isKept: _place != Place.AfterQuotes);
            _place = Place.CellStart;
        }
        else if (_place != Place.InPlainCell)
        {
            FilterAtEdgeOfCell(character);
            return;
        }

        _output.Append(character);
    }

    private void FilterAtEdgeOfCell(char character)
    {
        if (character is ' ' or '\t' && _padding.Length < MaxPadding)
        {
            _padding.Append(character);
            return;
        }

        var isQuote = character == '"';

        // Only the padding before an opening quote is dropped. A quote that follows a closing quote does not open a cell.
        var opensQuotedCell = isQuote && _place != Place.AfterQuotes;
        EndPadding(isKept: !opensQuotedCell);
        _output.Append(character);
        if (opensQuotedCell)
        {
            _output.Append(QuotedMark);
        }

        _place = isQuote ? Place.InQuotes : Place.InPlainCell;
    }

    private void EndPadding(bool isKept)
    {
        if (isKept)
        {
            _output.Append(_padding);
        }

        _padding.Clear();
    }
}
