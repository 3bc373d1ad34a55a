using System.Buffers.Binary;
using System.Buffers.Text;

namespace Flotilla.Client;

/// <summary>The bounds of a scan, in the terms that nodes of every release know: a prefix, and a cursor within it.</summary>
internal sealed class ScanRange
{
    private const byte CursorFormat = 1;
    private const int SmallestPage = 32;
    private const int LargestPage = 1000;

    private readonly ReadOnlyMemory<byte> _from;
    private readonly ReadOnlyMemory<byte> _to;

    /// <summary>Takes the arguments of <see cref="IFlotillaDatabase.ScanRangeAsync"/>.</summary>
    public ScanRange(FlotillaBytes from, FlotillaBytes to, int limit, FlotillaBytes prefix)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(limit);
        Limit = limit == 0 ? long.MaxValue : limit;
        var startsAfterPrefix = from.Memory.Span.SequenceCompareTo(prefix.Memory.Span) > 0;
        _from = startsAfterPrefix ? from.Memory : prefix.Memory;

        // An empty _to means no upper bound. etcd writes that as one zero byte, which is accepted too, as no key comes before it.
        _to = to.Memory.Span is [0] ? default : to.Memory;
        IsEmpty = EndsBefore(_from) || !_from.Span.StartsWith(prefix.Memory.Span);

        var commonPrefix = _from[..CommonPrefixLengthOfRange(_from.Span, _to.Span)];
        Prefix = commonPrefix.Length > prefix.Memory.Length ? commonPrefix : prefix.Memory;
    }

    /// <summary>The most records to return.</summary>
    public long Limit { get; }

    /// <summary>Whether no key can be within the bounds.</summary>
    public bool IsEmpty { get; }

    /// <summary>
    /// The common prefix of all keys in the range. Nodes check the user's permission for it, and read nothing outside it.
    /// </summary>
    public FlotillaBytes Prefix { get; }

    /// <summary>Whether the key comes before the range.</summary>
    public bool BeginsAfter(FlotillaBytes key) => key.Memory.Span.SequenceCompareTo(_from.Span) < 0;

    /// <summary>Whether the key is the range's end, or comes after it.</summary>
    public bool EndsBefore(FlotillaBytes key) => !_to.IsEmpty && key.Memory.Span.SequenceCompareTo(_to.Span) >= 0;

    /// <summary>
    /// How many records to request next. A node does not know the upper bound, and would read past it. So with an upper bound, the pages
    /// begin small, and grow with the number of records that were <paramref name="returned"/> so far.
    /// </summary>
    public int PageSize(long returned)
    {
        var size = _to.IsEmpty ? LargestPage : Math.Clamp(returned, SmallestPage, LargestPage);
        return (int)Math.Min(size, Limit - returned);
    }

    /// <summary>The cursor of the first page, as a node would write it; null if the range begins with its prefix.</summary>
    public string? FirstCursor()
    {
        if (_from.Length == Prefix.Memory.Length)
        {
            return null;
        }

        // A cursor is its format, the length of the prefix in two bytes, and the key at which to continue.
        byte[] cursor = [CursorFormat, 0, 0, .. _from.Span];
        BinaryPrimitives.WriteUInt16BigEndian(cursor.AsSpan(1), ushort.CreateSaturating(Prefix.Memory.Length));
        return Base64Url.EncodeToString(cursor);
    }

    private static int CommonPrefixLengthOfRange(ReadOnlySpan<byte> from, ReadOnlySpan<byte> to)
    {
        var common = from.CommonPrefixLength(to);
        var differsAtLastByteOfEnd = common != from.Length && to.Length == common + 1;

        // The upper bound is exclusive. So if its last byte is just one higher, all keys still have the lower bound's byte there:
        // all keys from "user/5" up to "user0" begin with "user/", because "0" follows "/".
        return differsAtLastByteOfEnd && to[common] == from[common] + 1 ? common + 1 : common;
    }
}
