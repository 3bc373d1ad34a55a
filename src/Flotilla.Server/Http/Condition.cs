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
    Checked,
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

        if (!TryParseTags(match, out var matchTags, out var version) || !TryParseTags(noneMatch, out var noneMatchTags, out _))
        {
            problem = "If-Match and If-None-Match take * or ETags in quotes, as in a response: If-Match: \"1.0.42.3\".";
            return false;
        }

        var kind = ConditionKind.Checked;
        if (noneMatch.Count == 0 && matchTags <= 1 && version is not null)
        {
            kind = ConditionKind.VersionIs;
        }
        else if (match.Count == 0 && noneMatchTags == 1 && noneMatch[0].AsSpan().Trim() is Any)
        {
            kind = ConditionKind.Absent;
        }

        condition = new Condition(kind, version ?? default, match, noneMatch);
        return true;
    }

    /// <summary>
    /// Adds this condition to a put or delete. For <see cref="ConditionKind.Checked"/> the command stays unchanged, and the caller must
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
        return (Match.Count == 0 || Lists(Match, etag, weak: false)) && !Lists(NoneMatch, etag, weak: true);
    }

    /// <summary>The message for an <c>If-Match</c> that did not hold; null for the usual one.</summary>
    public static string? Refusal(IHeaderDictionary headers) => !headers.IfMatch.ToString().Contains("W/", StringComparison.Ordinal) ? null
        : "If-Match has a weak ETag, W/\"…\", which never matches (RFC 9110, section 13.1.1). Nothing was written. "
            + "Proxies that compress make ETags weak: leave out W/, or send the version that the body has, in quotes.";

    /// <summary>
    /// True if <paramref name="etag"/>, a quoted version, is in a list of entity tags, or the list is <c>*</c>. With
    /// <paramref name="weak"/>, weak tags match too. Null stands for no record, which no list has.
    /// </summary>
    public static bool Lists(StringValues header, string? etag, bool weak)
    {
        foreach (var line in header)
        {
            var rest = line.AsSpan();
            while (etag is not null && TryTakeTag(ref rest, out var tag))
            {
                if (tag is Any || (weak && IsWeak(tag) ? tag[2..] : tag).SequenceEqual(etag))
                {
                    return true;
                }
            }
        }

        return false;
    }

    /// <summary>Validates the entity tags of a header. False if a tag is malformed, or if the header is present but empty.</summary>
    /// <param name="header">The lines of the header.</param>
    /// <param name="strong">The number of tags that are not weak, including <c>*</c>.</param>
    /// <param name="version">
    /// The version in the last of those tags; null if that tag is <c>*</c>. <see cref="Version.Never"/>, which no record has, if there is
    /// no such tag or its text is not a version.
    /// </param>
    private static bool TryParseTags(StringValues header, out int strong, out Version? version)
    {
        (strong, version) = (0, Version.Never);
        var isEmpty = header.Count > 0;
        foreach (var line in header)
        {
            var rest = line.AsSpan();
            while (TryTakeTag(ref rest, out var tag))
            {
                isEmpty = false;
                var isWeak = IsWeak(tag);
                var opaque = isWeak ? tag[2..] : tag;
                if (tag is not Any && (opaque.Length < 2 || opaque[0] != '"' || opaque[^1] != '"'))
                {
                    return false;
                }

                if (!isWeak)
                {
                    strong++;
                    version = tag is Any ? null : VersionIn(opaque);
                }
            }
        }

        return !isEmpty;
    }

    private static Version VersionIn(ReadOnlySpan<char> quoted) =>
        Version.TryParse(quoted[1..^1], out var version) ? version : Version.Never;

    private static bool IsWeak(ReadOnlySpan<char> tag) => tag.StartsWith("W/", StringComparison.Ordinal);

    /// <summary>Takes the next element of a list. A tag may contain commas; empty elements are skipped (section 5.6.1).</summary>
    private static bool TryTakeTag(ref ReadOnlySpan<char> rest, out ReadOnlySpan<char> tag)
    {
        rest = rest.TrimStart(" \t,");
        var length = LengthOfFirstTag(rest);
        tag = rest[..length].Trim();
        rest = rest[length..];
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
