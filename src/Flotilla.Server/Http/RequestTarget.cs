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
        var target = rawTarget.AsSpan();
        if (target.IsEmpty || target[0] != '/')
        {
            var schemeEnd = target.IndexOf("://", StringComparison.Ordinal);
            if (schemeEnd >= 0)
            {
                target = target[(schemeEnd + "://".Length)..];
                var hostEnd = target.IndexOfAny('/', '?');
                target = hostEnd < 0 ? "/" : target[hostEnd..];
            }
        }

        // A reverse proxy that strips a path prefix without its trailing slash sends two slashes.
        target = target.StartsWith("//") ? target[1..] : target;
        var question = target.IndexOf('?');
        return question < 0
            ? new RequestTarget(target, default)
            : new RequestTarget(question == 0 ? "/" : target[..question], target[(question + 1)..]);
    }
}
