namespace Flotilla.Server.Http;

/// <summary>
/// The raw request target (RFC 9112, section 3.2), split into path and query but not decoded. The server's own routing would
/// remove dot segments and keep <c>%2F</c> encoded, but a key may have any bytes.
/// </summary>
internal readonly ref struct RequestTarget
{
    private RequestTarget(ReadOnlySpan<char> path, ReadOnlySpan<char> query)
    {
        Path = path;
        Query = query;
    }

    /// <summary>The path, still encoded: from the first slash to the first question mark. <c>*</c> is kept.</summary>
    public ReadOnlySpan<char> Path { get; }

    /// <summary>The query, still encoded: after the first question mark. Empty if there is none.</summary>
    public ReadOnlySpan<char> Query { get; }

    /// <summary>Splits a raw target. Removes scheme and host from the absolute form (<c>http://host/path</c>).</summary>
    public static RequestTarget Parse(string rawTarget)
    {
        var rest = rawTarget.AsSpan();
        if (rest.IsEmpty || rest[0] != '/')
        {
            var scheme = rest.IndexOf("://", StringComparison.Ordinal);
            if (scheme >= 0)
            {
                rest = rest[(scheme + 3)..];
                var end = rest.IndexOfAny('/', '?');
                rest = end < 0 ? "/" : rest[end..];
            }
        }

        // A reverse proxy that strips a path prefix without its trailing slash sends two slashes.
        rest = rest.StartsWith("//") ? rest[1..] : rest;
        var question = rest.IndexOf('?');
        return question < 0
            ? new RequestTarget(rest, default)
            : new RequestTarget(question == 0 ? "/" : rest[..question], rest[(question + 1)..]);
    }
}
