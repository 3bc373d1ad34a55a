using System.Buffers;
using System.Buffers.Text;
using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Client;

/// <summary>The server sent something that is not an HTTP/1.1 response. It does not tell whether the request was executed.</summary>
internal sealed class Http1ProtocolException(string message) : IOException(message)
{
    /// <summary>What the server seems to speak, if not even its first bytes are HTTP; else null.</summary>
    public string? Protocol { get; init; }
}

/// <summary>
/// Parses one HTTP/1.1 response (RFC 9112) that arrives in chunks of any size. Does no I/O: the owner receives bytes into
/// <see cref="Space"/> and calls <see cref="Received"/>, so tests can split a response anywhere. Memory grows with the bytes that have
/// arrived, not with the length that a header claims. Not thread-safe.
/// </summary>
internal sealed class Http1ResponseParser
{
    /// <summary>The longest status line and headers together.</summary>
    internal const int MaxHeadBytes = 64 << 10;

    /// <summary>The longest body. Pages of a listing are much shorter.</summary>
    internal const int MaxBodyBytes = 256 << 20;

    private const int MaxChunkLineBytes = 4 << 10;
    private const int InitialBufferBytes = 8 << 10;
    private const int LargeBufferBytes = 1 << 20;
    private static readonly SearchValues<byte> DigitBytes = SearchValues.Create("0123456789"u8);

    private byte[] _buffer = new byte[InitialBufferBytes];
    private int _end;          // bytes received so far
    private int _next;         // first byte not yet interpreted
    private int _bodyStart;
    private int _bodyEnd;      // chunked bodies are compacted in place: this is where the next chunk's bytes go
    private Stage _stage;
    private long _remaining;   // of the body or the chunk

    private enum Stage
    {
        Head,
        Length,
        ChunkSize,
        ChunkData,
        ChunkEnd,
        Trailers,
        UntilClose,
        Done,
    }

    /// <summary>The status code, once <see cref="Received"/> has returned true.</summary>
    public int Status { get; private set; }

    /// <summary>The body; valid until the next <see cref="Reset"/>.</summary>
    public ReadOnlyMemory<byte> Body => _buffer.AsMemory(_bodyStart, _bodyEnd - _bodyStart);

    /// <summary>The ETag without quotes, or null.</summary>
    public string? ETag { get; private set; }

    /// <summary>The time in the Retry-After header, or null. Only the form in seconds is supported.</summary>
    public TimeSpan? RetryAfter { get; private set; }

    /// <summary>Whether the Flotilla-Mode header names the mode quorum or async; null without the header.</summary>
    public bool? IsRegisterMode { get; private set; }

    /// <summary>The Flotilla-Type header, or null.</summary>
    public string? ValueType { get; private set; }

    /// <summary>The Flotilla-Expires-At-Ms header, or 0.</summary>
    public long ExpiresAtMs { get; private set; }

    /// <summary>The connection can carry another request.</summary>
    public bool KeepAlive { get; private set; }

    /// <summary>At least one byte has arrived.</summary>
    public bool Started => _end > 0;

    /// <summary>The buffer to receive into. Never empty before the response is complete.</summary>
    public Memory<byte> Space
    {
        get
        {
            if (_end == _buffer.Length)
            {
                // Double the buffer, or grow it further for the announced body. That length may be false, so at most 1 MiB of it counts.
                var expectedBytes = _stage == Stage.Length ? Math.Min(_remaining - (_end - _next), LargeBufferBytes) : 0;
                var newSize = Math.Max(_buffer.Length * 2L, _end + expectedBytes);
                Array.Resize(ref _buffer, (int)Math.Min(newSize, MaxHeadBytes + (2L * MaxBodyBytes)));
            }

            return _buffer.AsMemory(_end);
        }
    }

    /// <summary>Prepares for the next response.</summary>
    public void Reset()
    {
        // An idle connection must not keep the memory of a large answer.
        if (_buffer.Length > LargeBufferBytes)
        {
            _buffer = new byte[InitialBufferBytes];
        }

        _end = _next = _bodyStart = _bodyEnd = 0;
        _stage = Stage.Head;
        _remaining = 0;
        Status = 0;
        ClearHeaders();
        KeepAlive = false;
    }

    /// <summary>
    /// Parses <paramref name="count"/> bytes that were received into <see cref="Space"/>; 0 if the server has closed the
    /// connection. Returns true once the response is complete.
    /// </summary>
    /// <exception cref="Http1ProtocolException">The bytes are not a response.</exception>
    public bool Received(int count)
    {
        if (count == 0)
        {
            if (_stage == Stage.UntilClose)
            {
                return Finish();
            }

            throw new Http1ProtocolException(
                Started ? "the connection was closed in the middle of an answer" : "the connection was closed before an answer");
        }

        _end += count;
        while (_stage != Stage.Done)
        {
            var advanced = _stage switch
            {
                Stage.Head => ReadHead(),
                Stage.Length => ReadLength(),
                Stage.ChunkSize => ReadChunkSize(),
                Stage.ChunkData => ReadChunkData(),
                Stage.ChunkEnd => ReadChunkEnd(),
                Stage.Trailers => ReadTrailer(),
                _ => ReadUntilClose(),
            };
            if (!advanced)
            {
                return false;
            }
        }

        return true;
    }

    private void ClearHeaders()
    {
        ETag = null;
        RetryAfter = null;
        IsRegisterMode = null;
        ValueType = null;
        ExpiresAtMs = 0;
    }

    private bool Finish()
    {
        _stage = Stage.Done;
        // Bytes after the answer belong to no request, so the connection can't be trusted.
        KeepAlive &= _next == _end;
        return true;
    }

    // This and the Read methods of the other stages return true if they have made progress, and false if they need more bytes.
    private bool ReadHead()
    {
        var pending = _buffer.AsSpan(_next, _end - _next);
        if (!pending.StartsWith("HTTP/"u8) && !"HTTP/"u8.StartsWith(pending))
        {
            throw new Http1ProtocolException("the answer is not HTTP") { Protocol = OtherProtocol.NameOf(pending) };
        }

        var length = pending.IndexOf("\r\n\r\n"u8);
        if (length < 0)
        {
            return pending.Length > MaxHeadBytes ? throw new Http1ProtocolException("the answer's headers are too long") : false;
        }

        // The head keeps the CRLF of its last line, but not the empty line that ends it.
        _next += length + "\r\n\r\n".Length;
        ReadOnlySpan<byte> head = pending[..(length + "\r\n".Length)];

        var line = NextLine(ref head);
        var isHttp11 = line.StartsWith("HTTP/1.1 "u8);
        var isHttp1 = isHttp11 || line.StartsWith("HTTP/1.0 "u8);
        if (!isHttp1 || !TryParseStatus(line["HTTP/1.x ".Length..], out var status))
        {
            throw new Http1ProtocolException("the answer is not HTTP/1.1: does something else listen at this address?");
        }

        Status = status;
        KeepAlive = isHttp11;
        long? contentLength = null;
        var chunked = false;
        while (!head.IsEmpty)
        {
            ReadHeader(NextLine(ref head), ref contentLength, ref chunked);
        }

        if (status < 200)
        {
            // An interim response (RFC 9110, section 15.2). The final one follows.
            ClearHeaders();
            return true;
        }

        _bodyStart = _bodyEnd = _next;
        if (status is 204 or 304)
        {
            return Finish();
        }

        if (chunked)
        {
            if (contentLength is not null)
            {
                throw new Http1ProtocolException("the answer has both Content-Length and Transfer-Encoding");
            }

            _stage = Stage.ChunkSize;
        }
        else if (contentLength is { } bytes)
        {
            _remaining = bytes;
            _stage = Stage.Length;
        }
        else
        {
            KeepAlive = false;
            _stage = Stage.UntilClose;
        }

        return true;
    }

    private void ReadHeader(ReadOnlySpan<byte> line, ref long? contentLength, ref bool chunked)
    {
        var colon = line.IndexOf((byte)':');
        if (colon <= 0)
        {
            throw new Http1ProtocolException("the answer has a header without a name");
        }

        var name = line[..colon];
        var value = line[(colon + 1)..].Trim(" \t"u8);
        if (Ascii.EqualsIgnoreCase(name, "content-length"u8))
        {
            var isDigits = !value.IsEmpty && value.IndexOfAnyExcept(DigitBytes) < 0;
            var isNumber = Utf8Parser.TryParse(value, out long length, out _) && isDigits;
            var contradictsEarlierHeader = contentLength is { } earlier && earlier != length;
            if (!isNumber || length > MaxBodyBytes || contradictsEarlierHeader)
            {
                throw new Http1ProtocolException("the answer's Content-Length is invalid, or is over 256 MiB");
            }

            contentLength = length;
        }
        else if (Ascii.EqualsIgnoreCase(name, "transfer-encoding"u8))
        {
            if (!Ascii.EqualsIgnoreCase(value, "chunked"u8))
            {
                throw new Http1ProtocolException("the answer has an unknown Transfer-Encoding");
            }

            chunked = true;
        }
        else if (Ascii.EqualsIgnoreCase(name, "connection"u8))
        {
            if (Ascii.EqualsIgnoreCase(value, "close"u8))
            {
                KeepAlive = false;
            }
        }
        else if (Ascii.EqualsIgnoreCase(name, "etag"u8))
        {
            // A proxy that compresses the body makes the ETag weak, but it names the same version.
            value = value.StartsWith("W/"u8) ? value[2..] : value;
            ETag = value.Length >= 2 && value[0] == '"' && value[^1] == '"' ? Encoding.ASCII.GetString(value[1..^1]) : null;
        }
        else if (Ascii.EqualsIgnoreCase(name, "retry-after"u8)
            && Utf8Parser.TryParse(value, out double seconds, out var used) && used == value.Length && seconds is >= 0 and <= 3600)
        {
            RetryAfter = TimeSpan.FromSeconds(seconds);
        }
        else if (Ascii.EqualsIgnoreCase(name, "flotilla-mode"u8))
        {
            IsRegisterMode = value.SequenceEqual("quorum"u8) || value.SequenceEqual("async"u8);
        }
        else if (Ascii.EqualsIgnoreCase(name, "flotilla-type"u8))
        {
            ValueType = Encoding.ASCII.GetString(value);
        }
        else if (Ascii.EqualsIgnoreCase(name, "flotilla-expires-at-ms"u8) && Utf8Parser.TryParse(value, out long expiresAtMs, out _))
        {
            ExpiresAtMs = expiresAtMs;
        }
    }

    private bool ReadLength()
    {
        if (_end - _next < _remaining)
        {
            return false;
        }

        _next += (int)_remaining;
        _bodyEnd = _next;
        return Finish();
    }

    private bool ReadChunkSize()
    {
        if (!TryTakeLine(out var line))
        {
            return false;
        }

        // Chunk extensions after the semicolon are ignored (RFC 9112, section 7.1.1).
        var semicolon = line.IndexOf((byte)';');
        var digits = (semicolon < 0 ? line : line[..semicolon]).Trim(" \t"u8);
        var isHexNumber = Utf8Parser.TryParse(digits, out uint size, out var used, 'x') && used == digits.Length;
        long bodyBytes = _bodyEnd - _bodyStart;
        if (digits.Length is 0 or > 8 || !isHexNumber || bodyBytes + size > MaxBodyBytes)
        {
            throw new Http1ProtocolException("the answer has a chunk with an invalid size");
        }

        _remaining = size;
        _stage = size == 0 ? Stage.Trailers : Stage.ChunkData;
        return true;
    }

    private bool ReadChunkData()
    {
        var take = (int)Math.Min(_remaining, _end - _next);
        if (take == 0)
        {
            return false;
        }

        // Moves the data over the chunk headers, so that the body is contiguous without another buffer.
        _buffer.AsSpan(_next, take).CopyTo(_buffer.AsSpan(_bodyEnd));
        _bodyEnd += take;
        _next += take;
        _remaining -= take;
        if (_remaining > 0)
        {
            return false;
        }

        _stage = Stage.ChunkEnd;
        return true;
    }

    private bool ReadChunkEnd()
    {
        if (_end - _next < 2)
        {
            return false;
        }

        if (_buffer[_next] != '\r' || _buffer[_next + 1] != '\n')
        {
            throw new Http1ProtocolException("the answer has a chunk that does not end where it should");
        }

        _next += 2;
        _stage = Stage.ChunkSize;
        return true;
    }

    private bool ReadTrailer()
    {
        if (!TryTakeLine(out var line))
        {
            return false;
        }

        return line.IsEmpty ? Finish() : true;
    }

    private bool ReadUntilClose()
    {
        _next = _bodyEnd = _end;
        return _bodyEnd - _bodyStart > MaxBodyBytes ? throw new Http1ProtocolException("the answer is over 256 MiB") : false;
    }

    private bool TryTakeLine(out ReadOnlySpan<byte> line)
    {
        var pending = _buffer.AsSpan(_next, _end - _next);
        var length = pending.IndexOf("\r\n"u8);
        if (length < 0)
        {
            line = default;
            return pending.Length > MaxChunkLineBytes ? throw new Http1ProtocolException("the answer has a line that is too long") : false;
        }

        line = pending[..length];
        _next += length + 2;
        return true;
    }

    // Parses the end of the status line: three digits, and optionally a space and a reason.
    private static bool TryParseStatus(ReadOnlySpan<byte> text, out int status)
    {
        const int Digits = 3;
        status = 0;
        var endsAfterDigits = text.Length == Digits || (text.Length > Digits && text[Digits] == ' ');
        return endsAfterDigits && Utf8Parser.TryParse(text[..Digits], out status, out var used) && used == Digits && status >= 100;
    }

    private static ReadOnlySpan<byte> NextLine(ref ReadOnlySpan<byte> head)
    {
        var length = head.IndexOf("\r\n"u8);
        var line = head[..length];
        head = head[(length + 2)..];
        return line;
    }
}
