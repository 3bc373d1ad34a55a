using System.Globalization;
using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Hashes;
using Flotilla.Redis.Strings;

namespace Flotilla.Redis.Elements;

/// <summary>
/// Runs one call of <c>SSCAN</c>, <c>ZSCAN</c> or <c>HSCAN</c>, which returns one page of members and the cursor for the next call.
/// <para>Members are scanned in the order of a 31-bit hash of their names. That hash is called the member's position
/// (<see cref="Members"/>). A cursor is the position at which the scan continues, so it stays valid while members are added and removed.
/// Several members can have the same position. A page never ends between such members, because no cursor could point there.</para>
/// <para>The caller parses the arguments, passes each member of the page to <see cref="Offer"/>, and then calls <see cref="Reply"/>.</para>
/// </summary>
internal sealed class MemberScan(DataRun call)
{
    private const int MaxSmallBytes = 32 << 10;
    private const int MaxPageBytes = 1 << 20;

    /// <summary>How many byte comparisons of a <c>MATCH</c> pattern count as one step of the command's work limit.</summary>
    private const int ComparisonsPerStep = 32;

    /// <summary>A hash with at most this many fields is returned in one call, as in Redis.</summary>
    private const int FewFields = 512;

    /// <summary>The most result pages for a hash that is stored as one value, because each page has to scan all of its fields.</summary>
    private const int MostPagesOfValue = 64;

    private readonly List<ReadOnlyMemory<byte>> _found = [];
    private ReadOnlyMemory<byte>? _pattern;
    private ulong _cursor;

    /// <summary>The cursor for the reply. It stays 0, which tells the client that the scan is complete, unless members are left.</summary>
    private uint _nextCursor;

    private long _wantedCount = 10;
    private bool _omitsValues;

    /// <summary>Whether a collection is returned in one call and in its usual order, as a small one is in Redis.</summary>
    public static bool IsSmall(Collection collection, int maxMembers = 128) =>
        Members.CountOf(collection) <= maxMembers && collection.Bytes <= MaxSmallBytes;

    /// <summary>Parses the cursor, which follows the key. As in Redis, an empty one means 0. Writes the error if it is invalid.</summary>
    public bool TryCursor()
    {
        var text = call[2].Span;
        if (text.IsEmpty)
        {
            return true;
        }

        var hasOnlyDigits = !text.ContainsAnyExceptInRange((byte)'0', (byte)'9');
        return (hasOnlyDigits && ulong.TryParse(text, CultureInfo.InvariantCulture, out _cursor)) || call.Fail("ERR invalid cursor");
    }

    /// <summary>Parses the options, or writes the error. Like Redis, it ignores them if the key does not exist.</summary>
    public bool TryOptions(bool keyExists, bool mayOmitValues = false)
    {
        for (var at = 3; keyExists && at < call.Count; at++)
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
                    if (!call.TryInteger(call[++at], out _wantedCount) || !(_wantedCount > 0 || call.Fail(DataErrors.Syntax)))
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

    /// <summary>Returns the page of members that starts at the cursor. Enumerating the page also sets the cursor for the reply.</summary>
    public IEnumerable<Element> Page(Collection collection)
    {
        var firstIndex = collection.RankOf(Members.KeyAt((uint)Math.Min(_cursor, uint.MaxValue)));
        var count = 0L;
        var bytes = 0L;
        var previousPosition = 0u;
        foreach (var element in collection.Read(firstIndex, Members.CountOf(collection)))
        {
            var position = Members.PositionOf(element.Key);
            var size = element.Key.Length + element.Value.Length;

            // The page ends well before the command's work limit, because exceeding that limit would fail the call.
            var isPageFull = count >= _wantedCount || bytes + size > MaxPageBytes || call.Steps > call.Limits.Steps / 4;
            var mayEndHere = count > 0 && position != previousPosition;
            if (isPageFull && mayEndHere)
            {
                _nextCursor = position;
                yield break;
            }

            count++;
            bytes += size;
            previousPosition = position;
            yield return element;
        }
    }

    /// <summary>
    /// Returns the page of a hash, and sets the cursor for the reply. A hash that is stored as one value is not sorted by position. It is
    /// paged by position anyway, so that a cursor stays valid if the hash grows into a <see cref="Collection"/>.
    /// </summary>
    public IEnumerable<HashField> Page(in Hash hash)
    {
        if (hash.Large is { } tree)
        {
            var isTreeOnlyForTtls = hash.Expiries is not null && IsSmall(tree, FewFields);
            return isTreeOnlyForTtls ? hash.Fields : hash.LiveAmong(Page(tree));
        }

        if (hash.Count <= FewFields || call.Records.Level < ReplayRule.RedisCounts)
        {
            return hash.Fields;
        }

        var candidates = hash.Fields
            .Select(static field => (Field: field, Position: Members.PositionOfName(field.Name.Span)))
            .Where(candidate => candidate.Position >= _cursor)
            .ToList();
        var pageSize = Math.Max(_wantedCount, hash.Count / MostPagesOfValue);
        if (candidates.Count > pageSize)
        {
            // Keep the fields with the lowest positions, and leave the others for later calls.
            var lastPosition = candidates.Select(static candidate => candidate.Position).Order().ElementAt((int)pageSize - 1);
            var leftForLater = candidates.RemoveAll(candidate => candidate.Position > lastPosition);
            _nextCursor = leftForLater > 0 ? lastPosition + 1 : 0;
        }

        return candidates.Select(static candidate => candidate.Field);
    }

    /// <summary>
    /// Adds a member, with its value or score if it has one, to the reply, unless the <c>MATCH</c> pattern excludes the member.
    /// </summary>
    public void Offer(ReadOnlyMemory<byte> member, ReadOnlyMemory<byte>? value = null)
    {
        if (_pattern is not { } pattern || Matches(pattern.Span, member.Span))
        {
            _found.Add(member);
            if (value is { } presentValue && !_omitsValues)
            {
                _found.Add(presentValue);
            }
        }
    }

    /// <summary>Writes the next cursor and the members that were collected.</summary>
    public void Reply()
    {
        call.Reply.Array(2);
        call.Reply.Bytes(NumberCommands.TextOf(_nextCursor));
        call.Reply.Array(_found.Count);
        _found.ForEach(bytes => call.Reply.Bytes(bytes.Span));
    }

    private bool Matches(ReadOnlySpan<byte> pattern, ReadOnlySpan<byte> member)
    {
        // Allow one step more than is left, so that a match which gives up also exceeds the work limit, and fails the command.
        var maxComparisons = (call.Limits.Steps + 1 - call.Steps) * ComparisonsPerStep;
        var matches = Glob.Matches(pattern, member, maxComparisons, out var comparisons);
        call.Spend(comparisons / ComparisonsPerStep);
        return matches;
    }
}
