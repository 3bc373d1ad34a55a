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
    private int _readAt;

    // Unquoting never makes an argument longer, so the arguments are written over the line itself. This is where the next byte goes.
    private int _writeAt;

    /// <summary>Whether a quote is not closed, or not followed by a blank. Known when there is no next argument.</summary>
    public bool IsUnbalanced { get; private set; }

    /// <summary>Reads the next argument, and writes it over the part of the line that was read already.</summary>
    public bool TryNext(out ArgumentRange range)
    {
        range = default;
        while (_readAt < _line.Length && IsBlank(_line[_readAt]))
        {
            _readAt++;
        }

        if (_readAt == _line.Length)
        {
            return false;
        }

        var start = _writeAt;
        while (_readAt < _line.Length)
        {
            var next = _line[_readAt++];
            if (next is (byte)'"' or (byte)'\'')
            {
                if (!TryReadQuoted(next))
                {
                    IsUnbalanced = true;
                    return false;
                }

                break; // A closing quote ends the argument.
            }

            // As in Redis, a vertical tab or a form feed is a blank between arguments, but does not end an argument.
            if (next is (byte)' ' or (byte)'\t' or (byte)'\r')
            {
                break;
            }

            _line[_writeAt++] = next;
        }

        range = new ArgumentRange(start, _writeAt - start);
        return true;
    }

    private bool TryReadQuoted(byte quote)
    {
        while (_readAt < _line.Length)
        {
            var next = _line[_readAt++];
            if (next == quote)
            {
                return _readAt == _line.Length || IsBlank(_line[_readAt]);
            }

            if (next == '\\' && _readAt < _line.Length)
            {
                if (quote == '"')
                {
                    next = ReadEscape();
                }
                else if (_line[_readAt] == '\'')
                {
                    next = _line[_readAt++];
                }
            }

            _line[_writeAt++] = next;
        }

        return false;
    }

    private byte ReadEscape()
    {
        var next = _line[_readAt++];
        if (next == 'x' && TryPeekHexByte(out var value))
        {
            _readAt += 2;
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

    private readonly bool TryPeekHexByte(out byte value)
    {
        value = 0;
        return _readAt + 2 <= _line.Length && Utf8Parser.TryParse(_line.Slice(_readAt, 2), out value, out var digits, 'x') && digits == 2;
    }

    private static bool IsBlank(byte b) => b is (byte)' ' or (>= (byte)'\t' and <= (byte)'\r');
}
