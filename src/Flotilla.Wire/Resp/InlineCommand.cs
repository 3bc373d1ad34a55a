using System.Buffers.Text;

namespace Flotilla.Wire.Resp;

/// <summary>
/// Splits a command that is typed as a line, by the rules of Redis: blanks separate arguments. Between double quotes \n, \r, \t,
/// \b, \a and \xHH are special, and a backslash before any other byte is dropped. Between single quotes only \' is special.
/// A quote may begin inside an argument, but a blank or the line's end must follow the closing one.
/// </summary>
internal ref struct InlineCommand(Span<byte> line)
{
    private readonly Span<byte> _line = line;
    private int _at;

    // Unquoting never makes an argument longer, so the arguments are written over the line itself. This is where they end.
    private int _written;

    /// <summary>Whether a quote is not closed, or not followed by a blank. Known when there is no next argument.</summary>
    public bool IsUnbalanced { get; private set; }

    /// <summary>Reads the next argument, and writes it over the part of the line that was read already.</summary>
    public bool TryNext(out ArgumentRange range)
    {
        range = default;
        while (_at < _line.Length && IsBlank(_line[_at]))
        {
            _at++;
        }

        if (_at == _line.Length)
        {
            return false;
        }

        var start = _written;
        while (_at < _line.Length)
        {
            var next = _line[_at++];
            if (next is (byte)'"' or (byte)'\'')
            {
                if (!TryReadQuoted(next))
                {
                    IsUnbalanced = true;
                    return false;
                }

                break; // A closing quote ends the argument.
            }

            if (next is (byte)' ' or (byte)'\t' or (byte)'\r')
            {
                break;
            }

            _line[_written++] = next;
        }

        range = new ArgumentRange(start, _written - start);
        return true;
    }

    private bool TryReadQuoted(byte quote)
    {
        while (_at < _line.Length)
        {
            var next = _line[_at++];
            if (next == quote)
            {
                return _at == _line.Length || IsBlank(_line[_at]);
            }

            if (next == '\\' && _at < _line.Length)
            {
                if (quote == '"')
                {
                    next = ReadEscape();
                }
                else if (_line[_at] == '\'')
                {
                    next = _line[_at++];
                }
            }

            _line[_written++] = next;
        }

        return false;
    }

    private byte ReadEscape()
    {
        var next = _line[_at++];
        if (next == 'x' && _at + 2 <= _line.Length
            && Utf8Parser.TryParse(_line.Slice(_at, 2), out byte value, out var digits, 'x') && digits == 2)
        {
            _at += 2;
            return value;
        }

        return next switch
        {
            (byte)'n' => (byte)'\n',
            (byte)'r' => (byte)'\r',
            (byte)'t' => (byte)'\t',
            (byte)'b' => (byte)'\b',
            (byte)'a' => (byte)'\a',
            _ => next,
        };
    }

    private static bool IsBlank(byte b) => b is (byte)' ' or (>= (byte)'\t' and <= (byte)'\r');
}
