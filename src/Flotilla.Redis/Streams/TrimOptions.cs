using Flotilla.Primitives;

namespace Flotilla.Redis.Streams;

/// <summary>The options of <c>XTRIM</c> and <c>XADD</c>.</summary>
internal sealed class TrimOptions
{
    /// <summary>
    /// With <c>~</c>, entries are trimmed in blocks of this many, like small ones in Redis. So most additions trim nothing.
    /// </summary>
    public const int BlockEntries = 100;

    private const int DefaultLimit = 100 * BlockEntries;

    /// <summary>Longer entries are trimmed in blocks of about this many bytes, as in Redis.</summary>
    private const int BlockBytes = 4096;

    /// <summary>What an entry takes here beyond what it does in Redis: its id, and the names of its fields.</summary>
    private const int ExtraBytes = 40;

    private long? _maxLength;
    private StreamId? _minId;
    private long? _limit;
    private bool _isApproximate;

    /// <summary>The index of the first argument that is no option.</summary>
    public int End { get; private set; } = 2;

    /// <summary>Whether <c>NOMKSTREAM</c> was given.</summary>
    public bool NeedsStream { get; private set; }

    private bool HasThreshold => _maxLength is not null || _minId is not null;

    public bool TryRead(DataRun call, bool isAdd)
    {
        for (var isValid = true; isValid; End++)
        {
            switch (End < call.Count ? call.Option(End) : null)
            {
                case ("MAXLEN" or "MINID") and var option when End + 1 < call.Count:
                    isValid = TryThreshold(call, option);
                    break;
                case "LIMIT" when End + 1 < call.Count:
                    isValid = TryCount(call, "LIMIT", out _limit);
                    break;
                case "NOMKSTREAM" when isAdd:
                    NeedsStream = true;
                    break;
                default:
                    return isAdd || End == call.Count || call.Fail(DataErrors.Syntax);
            }
        }

        return false;
    }

    /// <summary>Whether the options go together.</summary>
    public bool TryCombine(DataRun call, bool isAdd) =>
        _limit > 0 && !HasThreshold ? call.Fail("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
        : !isAdd && !HasThreshold ? call.Fail("ERR syntax error, XTRIM must be called with a trimming strategy")
        : _limit is null || _isApproximate || call.Fail("ERR syntax error, LIMIT cannot be used without the special ~ option");

    /// <summary>Removes the oldest entries, and returns their number.</summary>
    public long Trim(DataRun call, StreamValue stream)
    {
        var count = _minId is { } id ? stream.CountBelow(id) : Math.Max(0, stream.Length - (_maxLength ?? long.MaxValue));
        if (_isApproximate)
        {
            count = _limit == 0 ? count : Math.Min(count, _limit ?? DefaultLimit);
            count -= count == stream.Length ? 0 : count % BlockOf(call, stream);
        }

        stream.RemoveFirst(count);
        call.HasTrimmed = count > 0;
        return count;
    }

    private static long BlockOf(DataRun call, StreamValue stream) => call.Records.Level < FormatLevel.RedisCounts
        ? BlockEntries
        : Math.Clamp(BlockBytes / Math.Max(1, stream.MeanBytes - ExtraBytes), 1, BlockEntries);

    private bool TryThreshold(DataRun call, string option)
    {
        if (HasThreshold)
        {
            return call.Fail("ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
        }

        if (End + 2 < call.Count && call[End + 1].Span is [(byte)'~' or (byte)'='])
        {
            _isApproximate = call[++End].Span[0] == '~';
        }

        return option == "MAXLEN"
            ? TryCount(call, option, out _maxLength)
            : (_minId = StreamId.Parse(call[++End].Span)) is not null || call.Fail(StreamCalls.InvalidId);
    }

    private bool TryCount(DataRun call, string option, out long? count)
    {
        count = call.TryInteger(call[++End], out var number) ? number : null;
        return count is not null && (count >= 0 || call.Fail($"ERR The {option} argument must be >= 0."));
    }
}
