using System.Buffers.Text;
using System.Numerics;
using System.Text;
using Flotilla.Primitives;

namespace Flotilla.Wire.Resp;

/// <summary>
/// Writes replies to one Redis client. Send <see cref="Unsent"/>, and say with <see cref="Sent"/> how much of it was sent. Callers
/// write the same for both versions of the protocol: what version 2 lacks becomes what Redis sends instead. Holds no buffer while
/// everything is sent. Not thread-safe.
/// </summary>
public sealed class RespWriter : IDisposable
{
    // A type, an integer of 64 bits, and the line's end.
    private const int MaxNumberLineBytes = 24;

    private ByteQueue _unsent;

    /// <summary>The protocol's version: 2, or 3 once the client asked for it with HELLO. It holds for what is written after it.</summary>
    public int Version
    {
        get;
        set => field = value is 2 or 3 ? value : throw new ArgumentOutOfRangeException(nameof(value), value, "the version is 2 or 3");
    } = 2;

    /// <summary>Called for each error reply, and returns the text to write. <see cref="WriteEncoded"/> ignores that text.</summary>
    public Func<string, string>? OnError { get; init; }

    /// <summary>The bytes that were written and not sent yet, valid until the next call.</summary>
    public ReadOnlyMemory<byte> Unsent => _unsent.Memory;

    /// <summary>Removes the first bytes of <see cref="Unsent"/>.</summary>
    public void Sent(int bytes)
    {
        _unsent.Remove(bytes);
        _unsent.Trim();
    }

    /// <summary>Writes a short text like OK. Each CR and LF in it becomes a blank.</summary>
    public void WriteSimpleString(ReadOnlySpan<byte> text)
    {
        _unsent.Reserve(text.Length + 3);
        text.CopyTo(_unsent.FreeSpace[1..]);
        EndLine('+', text.Length);
    }

    /// <summary>Writes an error, which begins with its code, like "ERR no such key". Each CR and LF in it becomes a blank.</summary>
    public void WriteError(string text)
    {
        text = OnError?.Invoke(text) ?? text;
        _unsent.Reserve(Encoding.UTF8.GetMaxByteCount(text.Length) + 3);
        EndLine('-', Encoding.UTF8.GetBytes(text, _unsent.FreeSpace[1..]));
    }

    /// <summary>Writes an integer.</summary>
    public void WriteInteger(long value) => WriteNumberLine(':', value);

    /// <summary>Writes a string of any bytes.</summary>
    public void WriteBulkString(ReadOnlySpan<byte> value)
    {
        _unsent.Reserve(checked(value.Length + MaxNumberLineBytes + 2));
        WriteNumberLine('$', value.Length);
        WriteRaw(value);
        WriteRaw("\r\n"u8);
    }

    /// <summary>Writes a text as a bulk string in UTF-8.</summary>
    public void WriteBulkString(string value)
    {
        var length = Encoding.UTF8.GetByteCount(value);
        _unsent.Reserve(checked(length + MaxNumberLineBytes + 2));
        WriteNumberLine('$', length);
        _unsent.Add(Encoding.UTF8.GetBytes(value, _unsent.FreeSpace));
        WriteRaw("\r\n"u8);
    }

    /// <summary>Writes "no value" in place of a string.</summary>
    public void WriteNull() => WriteRaw(Version == 2 ? "$-1\r\n"u8 : "_\r\n"u8);

    /// <summary>Writes "no value" in place of an array.</summary>
    public void WriteNullArray() => WriteRaw(Version == 2 ? "*-1\r\n"u8 : "_\r\n"u8);

    /// <summary>Begins an array. Write its items next.</summary>
    public void WriteArrayHeader(int items) => WriteAggregateHeader('*', items);

    /// <summary>Begins a map. Write each key and its value next. In version 2 it is an array of both.</summary>
    public void WriteMapHeader(int pairs)
    {
        if (Version == 2)
        {
            WriteAggregateHeader('*', 2L * pairs);
        }
        else
        {
            WriteAggregateHeader('%', pairs);
        }
    }

    /// <summary>Begins a set. Write its items next. In version 2 it is an array.</summary>
    public void WriteSetHeader(int items) => WriteAggregateHeader(Version == 2 ? '*' : '~', items);

    /// <summary>Begins a message that answers no command. Write its items next. In version 2 it is an array.</summary>
    public void WritePushHeader(int items) => WriteAggregateHeader(Version == 2 ? '*' : '>', items);

    /// <summary>Writes a floating-point number. In version 2 it is a bulk string.</summary>
    public void WriteDouble(double value) => WriteLineOrBulkString(',', Encoding.ASCII.GetBytes(DoubleText.Of(value)));

    /// <summary>Writes a truth value. In version 2 it is 1 or 0.</summary>
    public void WriteBoolean(bool value)
    {
        if (Version == 2)
        {
            WriteRaw(value ? ":1\r\n"u8 : ":0\r\n"u8);
        }
        else
        {
            WriteRaw(value ? "#t\r\n"u8 : "#f\r\n"u8);
        }
    }

    /// <summary>Writes an integer of any size. In version 2 it is a bulk string.</summary>
    public void WriteBigNumber(BigInteger value) => WriteLineOrBulkString('(', Encoding.ASCII.GetBytes(value.ToString()));

    /// <summary>Writes a text for people. In version 2 it is a bulk string.</summary>
    /// <param name="format">Three bytes that name the format: "txt" or "mkd", which is Markdown.</param>
    /// <param name="text">The text.</param>
    public void WriteVerbatimString(ReadOnlySpan<byte> format, ReadOnlySpan<byte> text)
    {
        if (format.Length != 3)
        {
            throw new ArgumentException("the format has three bytes", nameof(format));
        }

        if (Version == 2)
        {
            WriteBulkString(text);
            return;
        }

        WriteNumberLine('=', checked(format.Length + ":"u8.Length + text.Length));
        WriteRaw(format);
        WriteRaw(":"u8);
        WriteRaw(text);
        WriteRaw("\r\n"u8);
    }

    /// <summary>Writes a complete reply that is already encoded in RESP3. For a client of RESP2, the reply is translated.</summary>
    public void WriteEncoded(ReadOnlySpan<byte> reply)
    {
        if (reply is [(byte)'-', .. var error, _, _]) // An error, followed by CR and LF.
        {
            _ = OnError?.Invoke(Encoding.UTF8.GetString(error));
        }

        var isSameInBothVersions = reply is [(byte)'$' or (byte)':' or (byte)'+', ..];
        if (Version == 3 || isSameInBothVersions)
        {
            WriteRaw(reply);
            return;
        }

        // Translate one element at a time. The items of an aggregate simply follow its header, so no recursion is needed.
        while (!reply.IsEmpty)
        {
            var end = reply.IndexOf("\r\n"u8);
            var kind = (char)reply[0];
            var text = reply[1..end];
            var remaining = reply[(end + 2)..];
            switch (kind)
            {
                case '%' or '~' or '>': // A map, a set or a push becomes an array.
                    _ = RespInteger.TryParse(text, out var items);
                    WriteNumberLine('*', kind == '%' ? 2 * items : items);
                    break;
                case '_':
                    WriteNull();
                    break;
                case '#':
                    WriteBoolean(text[0] == 't');
                    break;
                case ',' or '(': // A double or a big number.
                    WriteBulkString(text);
                    break;
                case '$' or '=': // A bulk string or a verbatim string.
                    _ = RespInteger.TryParse(text, out var length);
                    var formatBytes = kind == '$' ? 0 : 4; // A verbatim string begins with its format, such as "txt:".
                    WriteBulkString(remaining[formatBytes..(int)length]);
                    remaining = remaining[((int)length + 2)..];
                    break;
                default:
                    WriteRaw(reply[..(end + 2)]);
                    break;
            }

            reply = remaining;
        }
    }

    /// <summary>Returns the buffer, with all that was not sent.</summary>
    public void Dispose() => _unsent.Clear();

    private void WriteAggregateHeader(char kind, long count)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(count);
        WriteNumberLine(kind, count);
    }

    private void WriteNumberLine(char kind, long number)
    {
        _unsent.Reserve(MaxNumberLineBytes);
        var space = _unsent.FreeSpace;
        space[0] = (byte)kind;
        _ = Utf8Formatter.TryFormat(number, space[1..], out var digits);
        space[digits + 1] = (byte)'\r';
        space[digits + 2] = (byte)'\n';
        _unsent.Add(digits + 3);
    }

    /// <summary>Writes a type of version 3 that is a bulk string in version 2.</summary>
    private void WriteLineOrBulkString(char kind, ReadOnlySpan<byte> text)
    {
        if (Version == 2)
        {
            WriteBulkString(text);
            return;
        }

        _unsent.Reserve(text.Length + 3);
        text.CopyTo(_unsent.FreeSpace[1..]);
        EndLine(kind, text.Length);
    }

    /// <summary>Completes a line whose text is already in the free space, after one byte for its type.</summary>
    private void EndLine(char kind, int length)
    {
        var space = _unsent.FreeSpace;
        space[0] = (byte)kind;
        var text = space.Slice(1, length);
        text.Replace((byte)'\r', (byte)' ');
        text.Replace((byte)'\n', (byte)' ');
        space[length + 1] = (byte)'\r';
        space[length + 2] = (byte)'\n';
        _unsent.Add(length + 3);
    }

    private void WriteRaw(ReadOnlySpan<byte> bytes)
    {
        _unsent.Reserve(bytes.Length);
        bytes.CopyTo(_unsent.FreeSpace);
        _unsent.Add(bytes.Length);
    }
}
