namespace Flotilla.Wire.Resp;

/// <summary>
/// An incremental parser for the commands of one Redis client (RESP), which does no I/O. Receive into <see cref="FreeSpace"/>, report
/// the number of bytes with <see cref="Took"/>, and call <see cref="TryRead"/> until it returns false. Then check <see cref="Error"/>.
/// <para>A command is an array of bulk strings, or an inline command: a line as it is typed in telnet. The parser looks at each byte
/// once, and allocates nothing for bytes that were only announced. Between commands it holds no buffer. Not thread-safe.</para>
/// <para>If <see cref="RespLimits.MayDrop"/> is set, a command that is too long is not an error. The parser pauses at it
/// (<see cref="IsTooLong"/>), and the caller <i>drops</i> it with <see cref="TryDrop"/>: its bytes are discarded as they arrive.</para>
/// </summary>
/// <remarks>
/// Reads what Redis 7.0 reads, with two exceptions. The limits hold for inline commands too. And CR LF must follow each length and
/// argument: Redis skips any two bytes, so it silently shortens the values of a client that counts characters instead of bytes.
/// </remarks>
public sealed class RespReader(RespLimits limits) : IDisposable
{
    /// <summary>The most bytes of an inline command, and of a line with a length.</summary>
    public const int MaxLineBytes = 64 << 10;

    private const int CrLfBytes = 2;
    private const int RetainedRanges = 64; // A longer array of argument ranges is released between commands.
    private const string TooLongLine = "Protocol error: too big inline request";
    private const string InvalidCount = "Protocol error: invalid multibulk length";
    private const string InvalidLength = "Protocol error: invalid bulk length";

    private ByteQueue _received;

    // The command that is being read. All offsets count from its first byte, which is also the first in the queue.
    private ArgumentRange[] _ranges = [];
    private int _argumentCount; // 0 until it is known.
    private int _argumentsRead;
    private int _at; // The offset of the next byte to parse.
    private int _searchedBytes; // How many bytes from _at on were already searched for a line end, without finding one.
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
            ResetForNextCommand();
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
    /// name is not known yet, or if it is an inline command.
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
        ResetForNextCommand();
    }

    private void RemoveDropped()
    {
        if (_isDropping)
        {
            // Discard what was parsed, and as much of the current argument as has arrived. An unknown length (-1) counts as 0 bytes.
            var arrivedBytes = Math.Clamp(_argumentLength, 0, _received.Length - _at);
            _received.Remove(_at + arrivedBytes);
            _at = 0;
            _argumentLength -= arrivedBytes;
            _ranges = [];
        }
    }

    private void ResetForNextCommand()
    {
        _isDropping = false;
        _at = 0;
        _searchedBytes = 0;
        _argumentLength = -1;
        _argumentCount = 0;
        _argumentsRead = 0;
    }

    /// <summary>Finds the positions of the next command's arguments. Returns true once the command is complete; it may be empty.</summary>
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
            if (rest.Length < _argumentLength + CrLfBytes)
            {
                return false;
            }

            if (rest[_argumentLength] != '\r' || rest[_argumentLength + 1] != '\n')
            {
                return Fail(InvalidLength);
            }

            AddRange(new ArgumentRange(_at, _argumentLength));
            _at += _argumentLength + CrLfBytes;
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
        var isWithinLimits = length <= Limits.MaxArgumentBytes && _at + length + CrLfBytes <= Limits.MaxCommandBytes;
        if (_isDropping || isWithinLimits)
        {
            return true;
        }

        if (mayDrop)
        {
            IsTooLong = true;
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
        const int shortestLineBytes = 4; // The kind, one digit, CR and LF.
        number = 0;
        var line = bytes[_at..];
        if (line.Length < shortestLineBytes || line[0] != kind || line[1] == '0')
        {
            return false;
        }

        // The digits begin after the kind, and must leave space for CR and LF.
        var maxDigitsEnd = Math.Min(1 + maxDigits, line.Length - CrLfBytes);
        var digitsEnd = 1;
        while (digitsEnd < maxDigitsEnd && char.IsAsciiDigit((char)line[digitsEnd]))
        {
            number = (number * 10) + (line[digitsEnd] - '0');
            digitsEnd++;
        }

        var hasDigits = digitsEnd > 1;
        if (!hasDigits || line[digitsEnd] != '\r' || line[digitsEnd + 1] != '\n')
        {
            return false;
        }

        _at += digitsEnd + CrLfBytes;
        _searchedBytes = 0;
        return true;
    }

    /// <summary>Consumes the line at <c>_at</c>, and returns it without CR and LF. False if it is incomplete or too long.</summary>
    private bool TryReadLine(ReadOnlySpan<byte> bytes, string tooLongError, out ReadOnlySpan<byte> line)
    {
        line = default;
        if (!TryFindEnd(bytes, (byte)'\r', tooLongError, out var length))
        {
            return false;
        }

        var afterCr = _at + length + 1;
        if (afterCr == bytes.Length)
        {
            return false; // The LF has not arrived yet.
        }

        // If no LF follows, the CR stays in the returned line, so that the caller rejects the line as an invalid number.
        var endsWithCrLf = bytes[afterCr] == '\n';
        line = bytes.Slice(_at, endsWithCrLf ? length : length + 1);
        _at += length + CrLfBytes;
        _searchedBytes = 0;
        return true;
    }

    // Searches the line at _at for the byte "end", continuing where the last search stopped. "length" excludes that byte.
    private bool TryFindEnd(ReadOnlySpan<byte> bytes, byte end, string tooLongError, out int length)
    {
        var line = bytes[_at..];
        var searchEnd = Math.Min(line.Length, MaxLineBytes + 1);
        var found = line[_searchedBytes..searchEnd].IndexOf(end);
        length = _searchedBytes + found;
        if (found >= 0)
        {
            _searchedBytes = length;
            return true;
        }

        _searchedBytes = line.Length;
        if (line.Length > MaxLineBytes)
        {
            return Fail(tooLongError);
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

        var inline = new InlineCommand(bytes[..length]);
        while (inline.TryNext(out var range))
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
        if (inline.IsUnbalanced)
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
