using System.Globalization;
using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Hashes;
using Flotilla.Redis.Strings;

namespace Flotilla.Redis.Elements;

/// <summary>One call of SSCAN, ZSCAN or HSCAN. Its cursor is a position (<see cref="Members"/>).</summary>
internal sealed class MemberScan(DataRun call)
{
    private const int SmallBytes = 32 << 10;
    private const int PageBytes = 1 << 20;
    private const int ComparisonsOfStep = 32;

    /// <summary>A hash with at most this many fields is returned in one call, as in Redis.</summary>
    private const int FewFields = 512;

    /// <summary>The most result pages for a hash that is stored as one value, because each page has to scan all of its fields.</summary>
    private const int MostPagesOfValue = 64;

    private readonly List<ReadOnlyMemory<byte>> _found = [];
    private ReadOnlyMemory<byte>? _pattern;
    private ulong _cursor;
    private uint _next;
    private long _count = 10;
    private bool _omitsValues;

    /// <summary>Whether a collection is returned in one call and in its usual order, as a small one is in Redis.</summary>
    public static bool IsSmall(Collection collection, int most = 128) =>
        Members.CountOf(collection) <= most && collection.Bytes <= SmallBytes;

    public bool TryCursor() => call[2].IsEmpty
        || (!call[2].Span.ContainsAnyExceptInRange((byte)'0', (byte)'9')
            && ulong.TryParse(call[2].Span, CultureInfo.InvariantCulture, out _cursor))
        || call.Fail("ERR invalid cursor");

    /// <summary>Redis does not read the options if the key is missing.</summary>
    public bool TryOptions(bool isThere, bool mayOmitValues = false)
    {
        for (var at = 3; isThere && at < call.Count; at++)
        {
            switch (call.Option(at))
            {
                case "NOVALUES" when mayOmitValues:
                    _omitsValues = true;
                    break;
                case "MATCH" when at + 1 < call.Count:
                    _pattern = call[++at];
                    break;
                case "COUNT" when at + 1 < call.Count:
                    if (!call.TryInteger(call[++at], out _count) || !(_count > 0 || call.Fail(DataErrors.Syntax)))
                    {
                        return false;
                    }

                    break;
                default:
                    return call.Fail(DataErrors.Syntax);
            }
        }

        return true;
    }

    /// <summary>The next members. They end between two positions, and well before the limits of a command.</summary>
    public IEnumerable<Element> Page(Collection collection)
    {
        var from = collection.RankOf(Members.KeyAt((uint)Math.Min(_cursor, uint.MaxValue)));
        var (count, bytes, last) = (0L, 0L, 0u);
        foreach (var element in collection.Read(from, Members.CountOf(collection)))
        {
            var (position, size) = (Members.PositionOf(element.Key), element.Key.Length + element.Value.Length);
            if (count > 0 && position != last && (count >= _count || bytes + size > PageBytes || call.Steps > call.Limits.Steps / 4))
            {
                _next = position;
                yield break;
            }

            (count, bytes, last) = (count + 1, bytes + size, position);
            yield return element;
        }
    }

    /// <summary>The next fields of a hash in one value. The cursor stays valid when the hash changes its form.</summary>
    public IEnumerable<HashField> Page(in Hash hash)
    {
        if (hash.Count <= FewFields || call.Records.Level < FormatLevel.RedisCounts)
        {
            return hash.Fields;
        }

        var rest = hash.Fields.Select(static field => (Field: field, Position: Members.PositionOfName(field.Name.Span)))
            .Where(one => one.Position >= _cursor).ToList();
        var count = Math.Max(_count, hash.Count / MostPagesOfValue);
        if (rest.Count > count)
        {
            var last = rest.Select(static one => one.Position).Order().ElementAt((int)count - 1);
            _next = rest.RemoveAll(one => one.Position > last) > 0 ? last + 1 : 0;
        }

        return rest.Select(static one => one.Field);
    }

    /// <summary>Adds a member to the reply if it matches.</summary>
    public void Offer(ReadOnlyMemory<byte> member, ReadOnlyMemory<byte>? value = null)
    {
        if (_pattern is not { } pattern || Matches(pattern.Span, member.Span))
        {
            _found.Add(member);
            if (value is { } there && !_omitsValues)
            {
                _found.Add(there);
            }
        }
    }

    public void Reply()
    {
        call.Reply.Array(2);
        call.Reply.Bytes(NumberCommands.TextOf(_next));
        call.Reply.Array(_found.Count);
        _found.ForEach(bytes => call.Reply.Bytes(bytes.Span));
    }

    private bool Matches(ReadOnlySpan<byte> pattern, ReadOnlySpan<byte> member)
    {
        var matches = Glob.Matches(pattern, member, (call.Limits.Steps + 1 - call.Steps) * ComparisonsOfStep, out var comparisons);
        call.Spend(comparisons / ComparisonsOfStep);
        return matches;
    }
}
