using static Flotilla.Scripts.Libraries.Library;

namespace Flotilla.Scripts.Libraries;

/// <summary>
/// The Lua library <c>struct</c>, which packs values into binary strings and unpacks them. The first argument of each function is a format
/// with one letter for each field. An instance runs one call. <see cref="TryReadNextField"/> steps through the format, and describes the
/// current field in <c>_kind</c> and <c>_size</c>.
/// </summary>
internal sealed class StructFormat(Call call)
{
    private const int MaxIntegerBytes = 32;

    private readonly string _format = call.Text(0);
    private int _formatAt;
    private int _alignment = 1;
    private bool _isBigEndian;

    /// <summary>
    /// The current field's letter: <c>x</c> for a padding byte, <c>s</c> for a zero-terminated string, <c>c</c> for a string of fixed
    /// length, <c>f</c> or <c>d</c> for a float. All others are integers, which are signed if the letter is lower case.
    /// </summary>
    private char _kind;

    /// <summary>The current field's size in bytes. It is 0 for <c>s</c> and <c>c0</c>, whose sizes depend on the data.</summary>
    private int _size;

    public static Library All { get; } = new()
    {
        { "pack", static call => new StructFormat(call).Pack() },
        { "unpack", Many(static call => new StructFormat(call).Unpack()) },
        { "size", static call => new StructFormat(call).Size() },
    };

    private string Pack()
    {
        var packed = new TextBuilder();
        var index = 1; // The argument with the next field's value.
        while (TryReadNextField())
        {
            packed.Add('\0', PaddingAt(packed.Length));
            _ = _kind switch
            {
                'x' => packed.Add('\0'),
                's' => packed.Add(call.Text(index)).Add('\0'),
                'c' when call.Text(index).Length < _size => throw call.BadArgument(index + 1, "string too short"),
                'c' => packed.Add(_size == 0 ? call.Text(index) : call.Text(index).AsSpan(0, _size)),
                'f' => packed.AddBits(BitConverter.SingleToUInt32Bits((float)call.Number(index)), _size, _isBigEndian),
                'd' => packed.AddBits(BitConverter.DoubleToUInt64Bits(call.Number(index)), _size, _isBigEndian),
                _ => packed.AddBits(Numbers.ToBits(call.Number(index)), _size, _isBigEndian),
            };
            index += _kind == 'x' ? 0 : 1; // A padding byte takes no argument.
        }

        return packed.Build();
    }

    private int Unpack()
    {
        var packed = call.Text(1);
        var firstPosition = call.Integer(2, otherwise: 1);
        if (firstPosition < 1)
        {
            throw call.BadArgument(2, "offset must be 1 or greater");
        }

        var values = new List<LuaValue>();
        var at = firstPosition - 1L;
        for (; TryReadNextField(); at += _size)
        {
            at += PaddingAt(at);
            if (_kind == 'c' && _size == 0)
            {
                // The field c0 takes its length from the previous value, which is then not returned.
                _size = (int)(values.LastOrDefault().AsNumber() ?? throw ScriptError.Of("format 'c0' needs a previous size"));
                values.RemoveAt(values.Count - 1);
            }

            if (_size < 0 || at + _size > packed.Length)
            {
                throw call.BadArgument(1, "data string too short");
            }

            var rest = packed.AsSpan((int)at);
            if (_kind == 's')
            {
                var terminator = rest.IndexOf('\0');
                _size = terminator >= 0 ? terminator + 1 : throw ScriptError.Of("unfinished string in data");
            }

            if (_kind != 'x')
            {
                values.Add(values.Count < Tables.MaxResults ? Read(rest[.._size]) : ScriptError.Throw("stack overflow (too many results)"));
            }
        }

        return call.Return([.. values, at + 1]);
    }

    private LuaValue Read(ReadOnlySpan<char> bytes) => _kind switch
    {
        'c' => Values.TextOf(bytes),
        's' => Values.TextOf(bytes[..^1]),
        'f' => BitConverter.UInt32BitsToSingle((uint)TextBuilder.BitsOf(bytes, _isBigEndian)),
        'd' => BitConverter.UInt64BitsToDouble(TextBuilder.BitsOf(bytes, _isBigEndian)),
        >= 'a' => TextBuilder.SignedOf(bytes, _isBigEndian), // Lower-case letters are the signed integers.
        _ => TextBuilder.BitsOf(bytes, _isBigEndian),
    };

    private long Size()
    {
        var size = 0L;
        while (TryReadNextField())
        {
            if (_size == 0 && _kind is 's' or 'c')
            {
                throw call.BadArgument(0, $"option '{(_kind == 's' ? "s" : "c0")}' has no fixed size");
            }

            size += PaddingAt(size) + _size;
        }

        return size;
    }

    /// <summary>The number of padding bytes that align the current field if it would start at this offset.</summary>
    private int PaddingAt(long offset)
    {
        var unit = _size == 0 || _kind == 'c' ? 1 : Math.Min(_size, _alignment);
        var mask = unit - 1; // As in Redis, the mask stands for "modulo unit", even if the unit is no power of two.
        return (int)(unit - (offset & mask)) & mask;
    }

    /// <summary>Moves to the next field, and applies the options for byte order and alignment before it. False at the end.</summary>
    private bool TryReadNextField()
    {
        while (_formatAt < _format.Length)
        {
            _kind = _format[_formatAt++];
            if (_kind == '\0')
            {
                break; // As in C, a zero ends the format.
            }

            Budget.Current.Spend(Budget.ValueSteps);
            if (_kind is '<' or '>')
            {
                _isBigEndian = _kind == '>';
            }
            else if (_kind == '!')
            {
                _alignment = TakeNumber(sizeof(double));
                if (!int.IsPow2(_alignment))
                {
                    throw ScriptError.Of($"alignment {_alignment} is not a power of 2");
                }
            }
            else if (_kind != ' ')
            {
                _size = TakeSize();
                return true;
            }
        }

        return false;
    }

    private int TakeSize() => _kind switch
    {
        's' => 0,
        'b' or 'B' or 'x' => 1,
        'h' or 'H' => 2,
        'f' => 4,
        'l' or 'L' or 'T' or 'd' => 8,
        'c' => TakeNumber(1),
        'i' or 'I' => TakeIntegerSize(),
        _ => throw call.BadArgument(0, $"invalid format option '{_kind}'"),
    };

    private int TakeIntegerSize()
    {
        var size = TakeNumber(otherwise: sizeof(int));
        return size <= MaxIntegerBytes ? size : throw ScriptError.Of($"integral size {size} is larger than limit of {MaxIntegerBytes}");
    }

    private int TakeNumber(int otherwise)
    {
        var rest = _format.AsSpan(_formatAt);
        var digits = rest.IndexOfAnyExceptInRange('0', '9') is >= 0 and var length ? rest[..length] : rest;
        if (digits.IsEmpty)
        {
            return otherwise;
        }

        _formatAt += digits.Length;
        return int.TryParse(digits, out var number) ? number : throw ScriptError.Of("integral size overflow");
    }
}
