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

/// <summary>The condition of a write, from its headers (RFC 9110, section 13.1).</summary>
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

        if (!TryCount(match, out var strong, out var version) || !TryCount(noneMatch, out var others, out _))
        {
            problem = "If-Match and If-None-Match take * or ETags in quotes, as in a response: If-Match: \"1.0.42.3\".";
            return false;
        }

        var kind = noneMatch.Count == 0 && strong <= 1 && version is not null ? ConditionKind.VersionIs
            : match.Count == 0 && others == 1 && noneMatch[0].AsSpan().Trim() is Any ? ConditionKind.Absent
            : ConditionKind.Checked;
        condition = new Condition(kind, version ?? default, match, noneMatch);
        return true;
    }

    /// <summary>The put or delete under this condition, unless the condition is <see cref="ConditionKind.Checked"/>.</summary>
    public Command On(in Command command) => Kind switch
    {
        ConditionKind.VersionIs => ConditionalWrite.Over(command, Version),
        ConditionKind.Absent => ConditionalWrite.Over(command, null),
        _ => command,
    };

    /// <summary>Whether the condition holds for a record with this version; none if there is no record.</summary>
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
            while (etag is not null && Next(ref rest, out var tag))
            {
                if (tag is Any || (weak && IsWeak(tag) ? tag[2..] : tag).SequenceEqual(etag))
                {
                    return true;
                }
            }
        }

        return false;
    }

    /// <summary>
    /// Counts the elements of a list that can match strongly. False if one is invalid. The version is the one to compare if there
    /// is at most one such element: <see cref="Version.Never"/> if it is no version. Null for <c>*</c>.
    /// </summary>
    private static bool TryCount(StringValues header, out int strong, out Version? version)
    {
        (strong, version) = (0, Version.Never);
        var isEmpty = header.Count > 0;
        foreach (var line in header)
        {
            var rest = line.AsSpan();
            while (Next(ref rest, out var tag))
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
                    version = tag is Any ? null : Version.TryParse(opaque[1..^1], out var named) ? named : Version.Never;
                }
            }
        }

        return !isEmpty;
    }

    private static bool IsWeak(ReadOnlySpan<char> tag) => tag.StartsWith("W/", StringComparison.Ordinal);

    /// <summary>Takes the next element of a list. A tag may contain commas; empty elements are skipped (section 5.6.1).</summary>
    private static bool Next(ref ReadOnlySpan<char> rest, out ReadOnlySpan<char> tag)
    {
        rest = rest.TrimStart(" \t,");
        var open = IsWeak(rest) ? 2 : 0;
        var close = rest.Length > open && rest[open] == '"' ? rest[(open + 1)..].IndexOf('"') : -1;
        var end = close >= 0 ? open + close + 2 : rest.IndexOf(',') is >= 0 and var comma ? comma : rest.Length;
        tag = rest[..end].Trim();
        rest = rest[end..];
        return tag.Length > 0;
    }
}
