using Flotilla.Primitives;

namespace Flotilla.Redis.Streams;

/// <summary>
/// Parses and applies the options with which <c>XTRIM</c> and <c>XADD</c> remove the oldest entries of a stream: <c>MAXLEN|MINID [=|~]
/// threshold [LIMIT count]</c>, and <c>NOMKSTREAM</c> for <c>XADD</c>.
/// <para><c>~</c> asks for approximate trimming. Redis stores entries in blocks, and then removes only whole blocks. Flotilla has no such
/// blocks, but rounds the number of removed entries down in the same way. A method that returns false has written the error reply.</para>
/// </summary>
internal sealed class TrimOptions
{
    /// <summary>The most entries in a block. With <c>~</c>, most additions therefore trim nothing.</summary>
    public const int BlockEntries = 100;

    private const int FirstOptionAt = 2;
    private const int DefaultLimit = 100 * BlockEntries;

    /// <summary>Longer entries are trimmed in blocks of about this many bytes, as in Redis.</summary>
    private const int BlockBytes = 4096;

    /// <summary>About how many bytes more an entry takes in Flotilla than in Redis, for its id and the names of its fields.</summary>
    private const int OverheadBytes = 40;

    private long? _maxLength;
    private StreamId? _minId;

    /// <summary>The most entries that one approximate trim removes. 0 means no limit, and null that <c>LIMIT</c> was not given.</summary>
    private long? _limit;

    private bool _isApproximate;

    /// <summary>
    /// After <see cref="TryRead"/>: the index of the first argument that follows the options. For <c>XADD</c>, that is the entry's id.
    /// </summary>
    public int End { get; private set; }

    /// <summary>Whether <c>NOMKSTREAM</c> was given.</summary>
    public bool NeedsStream { get; private set; }

    private bool HasThreshold => _maxLength is not null || _minId is not null;

    /// <summary>Parses the options, which begin after the key. <paramref name="isAdd"/> is true for <c>XADD</c>.</summary>
    public bool TryRead(DataRun call, bool isAdd)
    {
        var at = FirstOptionAt;
        for (; at < call.Count; at++)
        {
            var option = call.Option(at);
            var hasValue = at + 1 < call.Count;
            if (hasValue && option is "MAXLEN" or "MINID")
            {
                if (!TryReadThreshold(call, option, ref at))
                {
                    return false;
                }
            }
            else if (hasValue && option == "LIMIT")
            {
                at++;
                if (!TryReadCount(call, option, at, out _limit))
                {
                    return false;
                }
            }
            else if (isAdd && option == "NOMKSTREAM")
            {
                NeedsStream = true;
            }
            else
            {
                break;
            }
        }

        // XADD continues with the new entry. XTRIM has no further arguments.
        End = at;
        return isAdd || at == call.Count || call.Fail(DataErrors.Syntax);
    }

    /// <summary>Checks that the parsed options may be used together.</summary>
    public bool TryCombine(DataRun call, bool isAdd)
    {
        if (_limit > 0 && !HasThreshold)
        {
            return call.Fail("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy");
        }

        if (!isAdd && !HasThreshold)
        {
            return call.Fail("ERR syntax error, XTRIM must be called with a trimming strategy");
        }

        if (_limit is not null && !_isApproximate)
        {
            return call.Fail("ERR syntax error, LIMIT cannot be used without the special ~ option");
        }

        return true;
    }

    /// <summary>Removes the oldest entries, and returns their number.</summary>
    public long Trim(DataRun call, StreamValue stream)
    {
        var count = _minId is { } id ? stream.CountBelow(id) : Math.Max(0, stream.Length - (_maxLength ?? long.MaxValue));
        if (_isApproximate)
        {
            if (_limit != 0)
            {
                count = Math.Min(count, _limit ?? DefaultLimit);
            }

            // Round down to whole blocks, unless the trim empties the stream.
            if (count != stream.Length)
            {
                count -= count % EntriesPerBlock(call, stream);
            }
        }

        stream.RemoveFirst(count);
        call.HasTrimmed = count > 0;
        return count;
    }

    /// <summary>Estimates how many entries of this stream Redis would store in one block.</summary>
    private static long EntriesPerBlock(DataRun call, StreamValue stream)
    {
        if (call.Records.Level < ReplayRule.RedisCounts)
        {
            return BlockEntries; // Old log entries ignore the size of stream entries.
        }

        var entryBytesInRedis = Math.Max(1, stream.MeanBytes - OverheadBytes);
        return Math.Clamp(BlockBytes / entryBytesInRedis, 1, BlockEntries);
    }

    /// <summary>Parses <c>MAXLEN|MINID [=|~] threshold</c>. Moves <paramref name="at"/> from the option to its threshold.</summary>
    private bool TryReadThreshold(DataRun call, string option, ref int at)
    {
        if (HasThreshold)
        {
            return call.Fail("ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
        }

        at++;
        if (at + 1 < call.Count && call[at].Span is [(byte)'~' or (byte)'='])
        {
            _isApproximate = call[at].Span[0] == '~';
            at++;
        }

        if (option == "MAXLEN")
        {
            return TryReadCount(call, option, at, out _maxLength);
        }

        _minId = StreamId.Parse(call[at].Span);
        return _minId is not null || call.Fail(StreamCalls.InvalidId);
    }

    private static bool TryReadCount(DataRun call, string option, int at, out long? count)
    {
        count = call.TryInteger(call[at], out var number) ? number : null;
        return count is not null && (count >= 0 || call.Fail($"ERR The {option} argument must be >= 0."));
    }
}
