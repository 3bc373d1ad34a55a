namespace Flotilla.Wire.Resp;

/// <summary>
/// An incremental parser for the commands of one Redis client (RESP), which does no I/O. Receive into <see cref="FreeSpace"/>, report
/// the number of bytes with <see cref="Took"/>, and call <see cref="TryRead"/> until it returns false. Then check <see cref="Error"/>.
/// <para>A command is an array of bulk strings, or an inline command: a <i>typed</i> line as from telnet. The parser looks at each byte
/// once, and allocates nothing for bytes that were only announced. Between commands it holds no buffer. Not thread-safe.</para>
/// </summary>
/// <remarks>
/// Reads what Redis 7.0 reads, with two exceptions. The limits hold for typed commands too. And CR LF must follow each length and
/// argument: Redis skips any two bytes, so it silently shortens the values of a client that counts characters instead of bytes.
/// </remarks>
public sealed class RespReader(RespLimits limits) : IDisposable
{
    /// <summary>The most bytes of a typed command, and of a line with a length.</summary>
    public const int MaxLineBytes = 64 << 10;

    private const int RetainedRanges = 64;
    private const string TooLongLine = "Protocol error: too big inline request";
    private const string InvalidCount = "Protocol error: invalid multibulk length";
    private const string InvalidLength = "Protocol error: invalid bulk length";

    private ByteQueue _received;

    // The command that is being read. All places count from its first byte, which is also the first in the queue.
    private ArgumentRange[] _ranges = [];
    private int _argumentCount; // 0 until it is known.
    private int _argumentsRead;
    private int _at; // The offset of the next byte to parse.
    private int _searched; // Bytes from _at on that have no line end.
    private int _argumentLength = -1; // Of the argument at _at; negative until it is known.
    private bool _isDropping; // The command's bytes are removed as they are read.

    /// <summary>The limits for commands. A change holds for every number of arguments and every length that is read after it.</summary>
    public RespLimits Limits { get; set; } = limits;

    /// <summary>
    /// What is wrong with the bytes, in the words of Redis without the code "ERR"; null if nothing is. It never changes again: send it
    /// to the client, and close the connection.
    /// </summary>
    public string? Error { get; private set; }

    /// <summary>The unfinished command is over a limit, and waits for <see cref="TryDrop"/>.</summary>
    public bool IsTooLong { get; private set; }

    /// <summary>How many bytes wait for the rest of their command.</summary>
    public int Waiting => _received.Length;

    /// <summary>The buffer for the next received bytes: at least <paramref name="hint"/> bytes, valid until the next call.</summary>
    public Memory<byte> FreeSpace(int hint)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(hint);
        _received.Reserve(hint);
        return _received.FreeMemory;
    }

    /// <summary>Reports how many bytes were written to <c>FreeSpace</c>. After an error they are dropped.</summary>
    public void Took(int bytes) => _received.Add(Error is null ? bytes : 0);

    /// <summary>Takes the next command. False if it is not complete yet, or if there is an <see cref="Error"/>.</summary>
    public bool TryRead(out RespCommand command)
    {
        while (_received.Length > 0 && TryReadRanges(_received.Bytes))
        {
            // An empty command, or one that is being dropped, is consumed without being returned.
            var ranges = _ranges.AsSpan(0, _isDropping ? 0 : _argumentsRead);
            command = ranges.IsEmpty ? default : RespCommand.Copy(_received.Bytes, ranges);
            _received.Remove(_at);
            Restart();
            if (command.Count > 0)
            {
                return true;
            }
        }

        if (Error is null)
        {
            RemoveDropped();
            _received.Trim();
            if (_argumentsRead == 0 && _ranges.Length > RetainedRanges)
            {
                _ranges = [];
            }
        }
        else
        {
            Dispose();
        }

        command = default;
        return false;
    }

    /// <summary>
    /// After <see cref="TryRead"/> has returned false: drops the unfinished command, also the bytes of it that will arrive. False if its
    /// name is not known yet, or if it is typed.
    /// </summary>
    /// <param name="name">The command without its other arguments.</param>
    public bool TryDrop(out RespCommand name)
    {
        name = default;
        if (_argumentsRead > 0 && !_isDropping)
        {
            name = RespCommand.Copy(_received.Bytes, _ranges.AsSpan(0, 1));
            _isDropping = true;
        }

        IsTooLong = false;
        RemoveDropped();
        _received.Trim();
        return name.Count > 0;
    }

    /// <summary>Returns the buffer, with all bytes that were not read.</summary>
    public void Dispose()
    {
        _received.Clear();
        _ranges = [];
        Restart();
    }

    private void RemoveDropped()
    {
        if (_isDropping)
        {
            // Discard what was parsed, and as much of the current argument as has arrived.
            var arrivedBytes = Math.Clamp(_argumentLength, 0, _received.Length - _at);
            _received.Remove(_at + arrivedBytes);
            _at = 0;
            _argumentLength -= arrivedBytes;
            _ranges = [];
        }
    }

    private void Restart()
    {
        _isDropping = false;
        _at = 0;
        _searched = 0;
        _argumentLength = -1;
        _argumentCount = 0;
        _argumentsRead = 0;
    }

    /// <summary>Finds the arguments of the next command. There are none if it is empty.</summary>
    private bool TryReadRanges(Span<byte> bytes)
    {
        if (Error is not null || IsTooLong)
        {
            return false;
        }

        if (_argumentCount == 0)
        {
            if (bytes[0] != '*')
            {
                return TryReadInline(bytes);
            }

            if (!TryReadCount(bytes))
            {
                return false;
            }
        }

        while (_argumentsRead < _argumentCount)
        {
            if (_argumentLength < 0 && !TryReadLength(bytes))
            {
                return false;
            }

            var rest = bytes[_at..];
            if (rest.Length < _argumentLength + 2)
            {
                return false;
            }

            if (rest[_argumentLength] != '\r' || rest[_argumentLength + 1] != '\n')
            {
                return Fail(InvalidLength);
            }

            AddRange(new ArgumentRange(_at, _argumentLength));
            _at += _argumentLength + 2;
            _argumentLength = -1;
        }

        return true;
    }

    private bool TryReadCount(ReadOnlySpan<byte> bytes)
    {
        if (!TryReadNumberFast(bytes, (byte)'*', out var count))
        {
            if (!TryReadLine(bytes, "Protocol error: too big mbulk count string", out var line))
            {
                return false;
            }

            if (!RespInteger.TryParse(line[1..], out count) || count > int.MaxValue)
            {
                return Fail(InvalidCount);
            }
        }

        _argumentCount = (int)Math.Max(count, 0);
        if (_argumentCount > Limits.MaxArguments)
        {
            return FailCount();
        }

        return true;
    }

    private bool TryReadLength(ReadOnlySpan<byte> bytes)
    {
        if (!TryReadNumberFast(bytes, (byte)'$', out var length))
        {
            if (!TryReadLine(bytes, "Protocol error: too big bulk count string", out var line))
            {
                return false;
            }

            // For an empty line, Redis reports its CR as the unexpected byte.
            var kind = line.IsEmpty ? '\r' : (char)line[0];
            if (kind != '$')
            {
                return Fail($"Protocol error: expected '$', got '{(kind is '\r' or '\n' ? ' ' : kind)}'");
            }

            if (!RespInteger.TryParse(line[1..], out length) || length < 0)
            {
                return Fail(InvalidLength);
            }
        }

        // An oversized command can be skipped only once its name is known, and only if Redis itself would accept the length.
        var mayDrop = Limits.MayDrop && _argumentsRead > 0 && length <= RespLimits.HighestArgumentBytes;
        if (length > Limits.MaxArgumentBytes && !mayDrop)
        {
            return FailLength(length);
        }

        _argumentLength = (int)length;
        var isWithinLimits = length <= Limits.MaxArgumentBytes && _at + length + 2 <= Limits.MaxCommandBytes;
        if (_isDropping || isWithinLimits)
        {
            return true;
        }

        IsTooLong = mayDrop;
        if (mayDrop)
        {
            return false;
        }

        return Fail("Protocol error: too big request");
    }

    /// <summary>
    /// The fast path for a line such as <c>$12</c>. Returns false, and consumes nothing, if the line is unusual or incomplete.
    /// </summary>
    private bool TryReadNumberFast(ReadOnlySpan<byte> bytes, byte kind, out long number)
    {
        const int maxDigits = 9;
        number = 0;
        var line = bytes[_at..];
        if (line.Length < 4 || line[0] != kind || line[1] == '0')
        {
            return false;
        }

        var at = 1;
        for (; at < line.Length - 2 && at <= maxDigits && char.IsAsciiDigit((char)line[at]); at++)
        {
            number = (number * 10) + (line[at] - '0');
        }

        if (at == 1 || line[at] != '\r' || line[at + 1] != '\n')
        {
            return false;
        }

        _at += at + 2;
        _searched = 0;
        return true;
    }

    /// <summary>Takes a line without its end. It keeps a CR that no LF follows, which makes any number invalid.</summary>
    private bool TryReadLine(ReadOnlySpan<byte> bytes, string tooLong, out ReadOnlySpan<byte> line)
    {
        line = default;
        if (!TryFindEnd(bytes, (byte)'\r', tooLong, out var length))
        {
            return false;
        }

        var afterCr = _at + length + 1;
        if (afterCr == bytes.Length)
        {
            return false; // The LF has not arrived yet.
        }

        line = bytes.Slice(_at, bytes[afterCr] == '\n' ? length : length + 1);
        _at += length + 2;
        _searched = 0;
        return true;
    }

    // Searches the line at _at for the byte "end", continuing where the last search stopped. "length" excludes that byte.
    private bool TryFindEnd(ReadOnlySpan<byte> bytes, byte end, string tooLong, out int length)
    {
        var line = bytes[_at..];
        var found = line[_searched..Math.Min(line.Length, MaxLineBytes + 1)].IndexOf(end);
        length = _searched + found;
        if (found >= 0)
        {
            _searched = length;
            return true;
        }

        _searched = line.Length;
        if (line.Length > MaxLineBytes)
        {
            return Fail(tooLong);
        }

        return false;
    }

    private bool TryReadInline(Span<byte> bytes)
    {
        if (!TryFindEnd(bytes, (byte)'\n', TooLongLine, out var length))
        {
            return false;
        }

        if (length >= Limits.MaxCommandBytes)
        {
            return Fail(TooLongLine);
        }

        var typed = new InlineCommand(bytes[..length]);
        while (typed.TryNext(out var range))
        {
            if (range.Length > Limits.MaxArgumentBytes)
            {
                return FailLength(range.Length);
            }

            AddRange(range);
            if (_argumentsRead > Limits.MaxArguments)
            {
                return FailCount();
            }
        }

        _at = length + 1;
        if (typed.IsUnbalanced)
        {
            return Fail("Protocol error: unbalanced quotes in request");
        }

        return true;
    }

    private void AddRange(ArgumentRange range)
    {
        if (_isDropping)
        {
            _argumentsRead++;
            return;
        }

        if (_argumentsRead == _ranges.Length)
        {
            Array.Resize(ref _ranges, Math.Max(8, _argumentsRead * 2));
        }

        _ranges[_argumentsRead++] = range;
    }

    private bool FailLength(long length) =>
        Fail(Limits.IsAuthenticated || length > RespLimits.HighestArgumentBytes
            ? InvalidLength
            : "Protocol error: unauthenticated bulk length");

    private bool FailCount() => Fail(Limits.IsAuthenticated ? InvalidCount : "Protocol error: unauthenticated multibulk length");

    // Records a protocol error. Always returns false, so that a parsing method can return the result.
    private bool Fail(string error)
    {
        Error = error;
        return false;
    }
}
