using Flotilla.Shards.Requests;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Primitives;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Http;

/// <summary>The kind of condition of a write.</summary>
internal enum ConditionKind
{
    /// <summary>No condition.</summary>
    None = 0,

    /// <summary><c>If-Match: "version"</c>: the record must have this version.</summary>
    VersionIs,

    /// <summary><c>If-None-Match: *</c>: there must be no record.</summary>
    Absent,

    /// <summary>Any other condition. No command can express it, so the record is read first.</summary>
    NeedsRead,
}

/// <summary>
/// The precondition of a write, from the headers <c>If-Match</c> and <c>If-None-Match</c> (RFC 9110, section 13.1). The ETag of a record is
/// its version in quotes. The two common conditions become a compare-and-swap or a put-if-absent; see <see cref="ConditionKind"/>.
/// </summary>
/// <param name="Kind">Its kind.</param>
/// <param name="Version">The version for <see cref="ConditionKind.VersionIs"/>.</param>
/// <param name="Match"><c>If-Match</c>.</param>
/// <param name="NoneMatch"><c>If-None-Match</c>.</param>
internal readonly record struct Condition(ConditionKind Kind, Version Version, StringValues Match, StringValues NoneMatch)
{
    private const string Any = "*";

    /// <summary>Reads the condition of a write. False, with an error for the client, if a header is invalid.</summary>
    public static bool TryParse(IHeaderDictionary headers, out Condition condition, out string? problem)
    {
        condition = default;
        problem = null;
        var (match, noneMatch) = (headers.IfMatch, headers.IfNoneMatch);
        if (match.Count == 0 && noneMatch.Count == 0)
        {
            return true;
        }

        if (!TryParseTags(match, out var strongMatchTags, out var version)
            || !TryParseTags(noneMatch, out var strongNoneMatchTags, out _))
        {
            problem = "If-Match and If-None-Match take * or ETags in quotes, as in a response: If-Match: \"1.0.42.3\".";
            return false;
        }

        // An If-Match with only weak tags has no strong tag, and gets Version.Never. So it becomes a compare-and-swap that always fails.
        var kind = ConditionKind.NeedsRead;
        if (noneMatch.Count == 0 && strongMatchTags <= 1 && version is not null)
        {
            kind = ConditionKind.VersionIs;
        }
        else if (match.Count == 0 && strongNoneMatchTags == 1 && noneMatch[0].AsSpan().Trim() is Any)
        {
            kind = ConditionKind.Absent;
        }

        condition = new Condition(kind, version ?? default, match, noneMatch);
        return true;
    }

    /// <summary>
    /// Adds this condition to a put or delete. For <see cref="ConditionKind.NeedsRead"/> the command stays unchanged, and the caller must
    /// check <see cref="Holds"/>.
    /// </summary>
    public Command On(in Command command) => Kind switch
    {
        ConditionKind.VersionIs => ConditionalWrite.Over(command, Version),
        ConditionKind.Absent => ConditionalWrite.Over(command, null),
        _ => command,
    };

    /// <summary>
    /// Whether the condition holds for a record with this version. Pass <see cref="Version.None"/> if there is no record.
    /// </summary>
    public bool Holds(Version version)
    {
        var etag = version.IsNone ? null : $"\"{version}\"";
        var ifMatchHolds = Match.Count == 0 || HasTag(Match, etag, weak: false);
        return ifMatchHolds && !HasTag(NoneMatch, etag, weak: true);
    }

    /// <summary>Explains a failed <c>If-Match</c> that has a weak ETag. Null if it has none, so that the default message applies.</summary>
    public static string? WeakTagDetail(IHeaderDictionary headers) => !headers.IfMatch.ToString().Contains("W/", StringComparison.Ordinal)
        ? null
        : "If-Match has a weak ETag, W/\"…\", which never matches (RFC 9110, section 13.1.1). Nothing was written. "
            + "Proxies that compress make ETags weak: leave out W/, or send the version that the body has, in quotes.";

    /// <summary>
    /// True if <paramref name="etag"/>, a quoted version, is in a list of entity tags, or the list is <c>*</c>. With
    /// <paramref name="weak"/>, weak tags match too. Null stands for no record, which no list has.
    /// </summary>
    public static bool HasTag(StringValues header, string? etag, bool weak)
    {
        foreach (var line in header)
        {
            var unparsed = line.AsSpan();
            while (etag is not null && TryTakeTag(ref unparsed, out var tag))
            {
                var comparable = weak && IsWeak(tag) ? tag["W/".Length..] : tag;
                if (tag is Any || comparable.SequenceEqual(etag))
                {
                    return true;
                }
            }
        }

        return false;
    }

    /// <summary>Validates the entity tags of a header. False if a tag is malformed, or if the header is present but empty.</summary>
    /// <param name="header">The lines of the header.</param>
    /// <param name="strongTags">The number of tags that are not weak, including <c>*</c>.</param>
    /// <param name="version">
    /// The version in the last of those tags; null if that tag is <c>*</c>. <see cref="Version.Never"/>, which no record has, if there is
    /// no such tag or its text is not a version.
    /// </param>
    private static bool TryParseTags(StringValues header, out int strongTags, out Version? version)
    {
        strongTags = 0;
        version = Version.Never;
        var hasTag = false;
        foreach (var line in header)
        {
            var unparsed = line.AsSpan();
            while (TryTakeTag(ref unparsed, out var tag))
            {
                hasTag = true;
                var isWeak = IsWeak(tag);
                var quoted = isWeak ? tag["W/".Length..] : tag;
                if (tag is not Any && quoted is not ['"', .., '"'])
                {
                    return false;
                }

                if (!isWeak)
                {
                    strongTags++;
                    version = tag is Any ? null : VersionIn(quoted);
                }
            }
        }

        return hasTag || header.Count == 0;
    }

    private static Version VersionIn(ReadOnlySpan<char> quoted) =>
        Version.TryParse(quoted[1..^1], out var version) ? version : Version.Never;

    private static bool IsWeak(ReadOnlySpan<char> tag) => tag.StartsWith("W/", StringComparison.Ordinal);

    /// <summary>Takes the next element of a list. A tag may contain commas; empty elements are skipped (section 5.6.1).</summary>
    private static bool TryTakeTag(ref ReadOnlySpan<char> unparsed, out ReadOnlySpan<char> tag)
    {
        unparsed = unparsed.TrimStart(" \t,");
        var length = LengthOfFirstTag(unparsed);
        tag = unparsed[..length].Trim();
        unparsed = unparsed[length..];
        return tag.Length > 0;
    }

    // A quoted tag ends with its closing quote. Anything else, such as *, ends before the next comma.
    private static int LengthOfFirstTag(ReadOnlySpan<char> list)
    {
        var openingQuote = IsWeak(list) ? "W/".Length : 0;
        if (list.Length > openingQuote && list[openingQuote] == '"')
        {
            var textStart = openingQuote + 1;
            var textLength = list[textStart..].IndexOf('"');
            if (textLength >= 0)
            {
                return textStart + textLength + 1;
            }
        }

        var comma = list.IndexOf(',');
        return comma >= 0 ? comma : list.Length;
    }
}
