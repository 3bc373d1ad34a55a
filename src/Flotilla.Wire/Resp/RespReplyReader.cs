using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Text;

namespace Flotilla.Wire.Resp;

/// <summary>
/// Reads the replies of a Redis server in both versions of the protocol. Used like <see cref="RespReader"/>, but malformed bytes
/// throw. Looks at each byte once. Not thread-safe.
/// </summary>
public sealed class RespReplyReader : IDisposable
{
    /// <summary>How many arrays, maps and the like may be inside each other.</summary>
    public const int MaxDepth = 128;

    private const int MaxLineBytes = 1 << 20;
    private const int MaxStringBytes = 1 << 30;
    private const NumberStyles DoubleStyle = NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint | NumberStyles.AllowExponent;

    private readonly Stack<Aggregate> _openAggregates = []; // Arrays, maps and the like that still lack items, innermost on top.
    private ByteQueue _received;
    private IReadOnlyList<RespReply> _pendingAttributes = []; // RESP3 attributes that were read, for the reply that follows them.
    private int _searchedBytes; // How many bytes at the front were already searched for a line end, without finding one.

    /// <summary>The complete replies in some bytes.</summary>
    public static IReadOnlyList<RespReply> ReadAll(ReadOnlySpan<byte> bytes)
    {
        using var reader = new RespReplyReader();
        bytes.CopyTo(reader.FreeSpace(bytes.Length + 1).Span);
        reader.Took(bytes.Length);
        var replies = new List<RespReply>();
        while (reader.TryRead(out var reply))
        {
            replies.Add(reply);
        }

        return replies;
    }

    /// <summary>The buffer for the next received bytes: at least <paramref name="hint"/> bytes, valid until the next call.</summary>
    public Memory<byte> FreeSpace(int hint)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(hint);
        _received.Reserve(hint);
        return _received.FreeMemory;
    }

    /// <summary>Reports how many bytes were written to <c>FreeSpace</c>.</summary>
    public void Took(int bytes) => _received.Add(bytes);

    /// <summary>Takes the next reply. False if it is not complete yet.</summary>
    /// <exception cref="RespFormatException">The bytes are no reply. Each further call throws the same.</exception>
    public bool TryRead([NotNullWhen(true)] out RespReply? reply)
    {
        while (TryFindLine(out var length))
        {
            var bytes = _received.Bytes;
            var line = bytes[..length];
            var afterLine = bytes[(length + 2)..];
            var stringBytes = 0; // The bytes of a string that follows the line, with its CR and LF.
            reply = null;
            switch ((char)bytes[0])
            {
                case '$' or '=' or '!': // A bulk string, a verbatim string, or a bulk error.
                    if (!TryReadString(line, afterLine, out reply, out stringBytes))
                    {
                        _received.Trim();
                        return false;
                    }

                    break;
                case '*' or '%' or '~' or '>' or '|': // An array, a map, a set, a push, or attributes.
                    reply = BeginAggregate(line);
                    break;
                default:
                    reply = ReadSingleLineReply(line);
                    break;
            }

            _received.Remove(length + 2 + stringBytes);
            _searchedBytes = 0;
            if (reply is not null && TryComplete(ref reply))
            {
                return true;
            }
        }

        _received.Trim();
        reply = null;
        return false;
    }

    /// <summary>Returns the buffer, with all bytes that were not read.</summary>
    public void Dispose() => _received.Clear();

    /// <summary>Finds the length of the first line, without CR and LF. False if the line has not arrived completely.</summary>
    private bool TryFindLine(out int length)
    {
        var bytes = _received.Bytes;
        var found = bytes[_searchedBytes..].IndexOf((byte)'\r');
        length = found < 0 ? bytes.Length : _searchedBytes + found;
        _searchedBytes = length;
        if (length > MaxLineBytes)
        {
            throw new RespFormatException($"a line has more than {MaxLineBytes} bytes");
        }

        if (length + 1 >= bytes.Length)
        {
            return false;
        }

        if (length == 0 || bytes[length + 1] != '\n')
        {
            throw Unexpected("a type, a value, CR and LF", bytes[..(length + 2)]);
        }

        return true;
    }

    private static bool TryReadString(ReadOnlySpan<byte> line, ReadOnlySpan<byte> afterLine, out RespReply? reply, out int bytes)
    {
        reply = null;
        bytes = 0;
        var length = ReadCount(line, MaxStringBytes);
        if (length < 0)
        {
            reply = new RespReply(RespReplyKind.Null);
            return true;
        }

        bytes = length + 2;
        if (afterLine.Length < bytes)
        {
            return false;
        }

        if (!afterLine[length..bytes].SequenceEqual("\r\n"u8))
        {
            throw Unexpected($"CR and LF behind a string of {length} bytes", afterLine[length..bytes]);
        }

        var value = afterLine[..length];
        if (line[0] == '=')
        {
            // A verbatim string begins with its format, such as "txt:", which is not part of the value.
            if (value is not [_, _, _, (byte)':', ..])
            {
                throw Unexpected("a format of three bytes and a colon", value);
            }

            value = value[4..];
        }

        reply = new RespReply(line[0] == '!' ? RespReplyKind.Error : (RespReplyKind)line[0]) { Bytes = value.ToArray() };
        return true;
    }

    /// <summary>
    /// Begins an aggregate reply, such as an array. Returns the reply if it is already complete because it has no items. Returns null
    /// if items follow, or for attributes, which are no reply of their own.
    /// </summary>
    private RespReply? BeginAggregate(ReadOnlySpan<byte> line)
    {
        var kind = (char)line[0];
        var count = ReadCount(line, int.MaxValue / 2);
        if (count > 0)
        {
            if (_openAggregates.Count == MaxDepth)
            {
                throw new RespFormatException($"more than {MaxDepth} arrays, maps, sets or attributes are inside each other");
            }

            var itemCount = kind is '%' or '|' ? count * 2 : count; // Maps and attributes count pairs.
            _openAggregates.Push(new Aggregate(kind, itemCount, _pendingAttributes));
            _pendingAttributes = [];
            return null;
        }

        if (kind == '|')
        {
            return null;
        }

        return new RespReply(count < 0 ? RespReplyKind.Null : (RespReplyKind)kind);
    }

    private static RespReply ReadSingleLineReply(ReadOnlySpan<byte> line)
    {
        var value = line[1..];
        switch ((char)line[0])
        {
            case '+' or '-':
                return new RespReply((RespReplyKind)line[0]) { Bytes = value.ToArray() };
            case ':' when RespInteger.TryParse(value, out var integer):
                return new RespReply(RespReplyKind.Integer) { Integer = integer };
            case '_' when value.IsEmpty:
                return new RespReply(RespReplyKind.Null);
            case '#' when value.SequenceEqual("t"u8) || value.SequenceEqual("f"u8):
                return new RespReply(RespReplyKind.Boolean) { Integer = value[0] == 't' ? 1 : 0 };
            case ',' when TryReadDouble(value, out var number):
                return new RespReply(RespReplyKind.Double) { Double = number };
            case '(' when IsBigNumber(value):
                return new RespReply(RespReplyKind.BigNumber) { Bytes = value.ToArray() };
            default:
                throw Unexpected("a reply", line);
        }
    }

    private static bool IsBigNumber(ReadOnlySpan<byte> text)
    {
        var digits = text.TrimStart("+-"u8);
        return !digits.IsEmpty && !digits.ContainsAnyExceptInRange((byte)'0', (byte)'9');
    }

    private static bool TryReadDouble(ReadOnlySpan<byte> text, out double value)
    {
        if (text.SequenceEqual("inf"u8) || text.SequenceEqual("-inf"u8))
        {
            value = text[0] == '-' ? double.NegativeInfinity : double.PositiveInfinity;
            return true;
        }

        return double.TryParse(text, DoubleStyle, CultureInfo.InvariantCulture, out value);
    }

    /// <summary>Reads the number behind a type. −1 means "no value", which only strings and arrays have.</summary>
    private static int ReadCount(ReadOnlySpan<byte> line, int highest)
    {
        var lowest = line[0] is (byte)'$' or (byte)'*' ? -1 : 0;
        if (!RespInteger.TryParse(line[1..], out var count) || count > highest || count < lowest)
        {
            throw Unexpected($"a number up to {highest} behind '{(char)line[0]}'", line);
        }

        return (int)count;
    }

    /// <summary>
    /// Adds a finished reply to the aggregate that encloses it, and repeats that for each aggregate that becomes complete. Returns true
    /// once the outermost reply is complete, which is then in <paramref name="reply"/>.
    /// </summary>
    private bool TryComplete(ref RespReply reply)
    {
        reply.Attributes = _pendingAttributes;
        _pendingAttributes = [];
        while (_openAggregates.TryPeek(out var aggregate))
        {
            aggregate.Items.Add(reply);
            if (aggregate.Items.Count < aggregate.Count)
            {
                return false;
            }

            _ = _openAggregates.Pop();
            if (aggregate.Kind == '|')
            {
                // Attributes are no reply of their own: they are kept for the reply that follows.
                _pendingAttributes = [.. aggregate.Attributes, .. aggregate.Items];
                return false;
            }

            reply = new RespReply((RespReplyKind)aggregate.Kind) { Items = aggregate.Items, Attributes = aggregate.Attributes };
        }

        return true;
    }

    private static RespFormatException Unexpected(string expected, ReadOnlySpan<byte> got)
    {
        const int shown = 40;
        var text = Encoding.Latin1.GetString(got[..Math.Min(got.Length, shown)]).Replace("\r", "\\r", StringComparison.Ordinal);
        text = text.Replace("\n", "\\n", StringComparison.Ordinal);
        return new RespFormatException($"not a valid reply of a Redis server: expected {expected}, got \"{text}\"");
    }

    /// <summary>A reply whose items are being read.</summary>
    private sealed record Aggregate(char Kind, int Count, IReadOnlyList<RespReply> Attributes)
    {
        public List<RespReply> Items { get; } = [];
    }
}
