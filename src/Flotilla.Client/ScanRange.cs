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
        _from = from.Memory.Span.SequenceCompareTo(prefix.Memory.Span) > 0 ? from.Memory : prefix.Memory;
        _to = to.Memory.Span is [0] ? default : to.Memory; // etcd writes "no end" as one zero byte. No key comes before that.
        IsEmpty = EndsBefore(_from) || !_from.Span.StartsWith(prefix.Memory.Span);

        var shared = _from[..SharedLength(_from.Span, _to.Span)];
        Prefix = shared.Length > prefix.Memory.Length ? shared : prefix.Memory;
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

    /// <summary>How many records to ask for next. Nodes do not know the end, so the pages of a range that has one begin small.</summary>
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

    private static int SharedLength(ReadOnlySpan<byte> from, ReadOnlySpan<byte> to)
    {
        var common = from.CommonPrefixLength(to);
        if (common == from.Length || to.Length != common + 1)
        {
            return common;
        }

        // The end is excluded, so all keys from "user/5" to "user0" begin with "user/".
        return to[common] == from[common] + 1 ? common + 1 : common;
    }
}
