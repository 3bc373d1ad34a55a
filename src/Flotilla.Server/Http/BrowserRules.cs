using System.Net;
using Flotilla.Contracts;

namespace Flotilla.Server.Http;

/// <summary>The decision about a request that may come from a web page.</summary>
internal enum BrowserVerdict
{
    /// <summary>Serve it as any other request.</summary>
    Pass,

    /// <summary>Serve it, and allow the page at <c>Origin</c> to read the answer.</summary>
    PassToPage,

    /// <summary>A CORS preflight request: allow the page at <c>Origin</c> to send the real request.</summary>
    Preflight,

    /// <summary>Answer 403.</summary>
    Refuse,
}

/// <summary>The parts of a request that the rules use. A missing header is null.</summary>
/// <param name="Method">The method's token.</param>
/// <param name="IsPage">True if the request is for the status page, which has no data.</param>
/// <param name="Host">The header <c>Host</c>.</param>
internal readonly record struct BrowserRequest(string Method, bool IsPage, string? Host)
{
    /// <summary>The header <c>Sec-Fetch-Site</c>.</summary>
    public string? Site { get; init; }

    /// <summary>The header <c>Sec-Fetch-Mode</c>.</summary>
    public string? Mode { get; init; }

    /// <summary>The header <c>Origin</c>.</summary>
    public string? Origin { get; init; }

    /// <summary>The header <c>Referer</c>.</summary>
    public string? Referer { get; init; }

    /// <summary>The header <c>Access-Control-Request-Method</c>.</summary>
    public string? AsksFor { get; init; }

    /// <summary>
    /// True if a browser writes by GET. Over plain HTTP beyond loopback, such a request may come from a foreign page without any
    /// header that names the page.
    /// </summary>
    public bool IsBrowserWritingByGet { get; init; }

    /// <summary>True if links on other pages may lead to this route.</summary>
    public bool IsLinkable => IsPage && Method is "GET" or "HEAD";
}

/// <summary>
/// Prevents foreign web pages from using this process through a user's browser, either at its address or at a host name that
/// resolves to it (DNS rebinding). Programs other than browsers send none of these headers except <c>Host</c>. Thread-safe.
/// Sources: W3C Fetch Metadata Request Headers; WHATWG Fetch, "HTTP CORS protocol".
/// </summary>
/// <param name="isLoopback">True if only this machine reaches the listener. Then every host name must be configured.</param>
/// <param name="ownName">The host in the listener's address.</param>
/// <param name="allowedHosts">The names of <c>--allowed-hosts</c>; port 0 stands for the default port.</param>
/// <param name="clusterAddresses">The HTTP addresses of nodes, routers and this listener. Only called if a header requires it.</param>
internal sealed class BrowserRules(
    bool isLoopback, string ownName, IReadOnlyList<HostPort> allowedHosts, Func<IEnumerable<HostPort>> clusterAddresses)
{
    private const string NothingWasDone = "Nothing was read or written.";

    private readonly bool _checksHost = isLoopback || allowedHosts.Count > 0;

    /// <summary>
    /// Whether a <c>Host</c> header is certainly acceptable. This runs for each request, so it does not allocate. If it returns false,
    /// <see cref="Judge"/> may still find the host among the addresses of the cluster.
    /// </summary>
    public bool Takes(string? host)
    {
        if (!_checksHost || string.IsNullOrEmpty(host))
        {
            return true;
        }

        // An IP address can't be redirected by DNS.
        var name = HostNameOf(host);
        return IPAddress.IsValid(name) || Same(name, "localhost") || Same(name, ownName) || IsAllowed(name);
    }

    /// <summary>Checks a request. If it is refused, <paramref name="reason"/> names the header and says what to do.</summary>
    public BrowserVerdict Judge(in BrowserRequest request, out string reason)
    {
        reason = "";
        var host = request.Host;
        if (!Takes(host) && !clusterAddresses().Any(address => Same(HostNameOf(address.Host), HostNameOf(host))))
        {
            reason = $"Host: {Truncated(host!)} is not a known name of this process, so the request may come from a foreign web page. "
                + $"{NothingWasDone} If the name is correct, for example behind a proxy, start the "
                + $"process with --allowed-hosts {Truncated(HostNameOf(host).ToString())}.";
            return BrowserVerdict.Refuse;
        }

        // The browser says that our own page sent the request, or that the user typed the address.
        if (request.Site is "same-origin" or "none")
        {
            return BrowserVerdict.Pass;
        }

        if (request.Origin is { } origin)
        {
            // The answer repeats the origin, and a header holds only printable ASCII.
            if (IsPageOfCluster(origin, host) && !origin.AsSpan().ContainsAnyExceptInRange('!', '~'))
            {
                return request is { Method: "OPTIONS", AsksFor: not null } ? BrowserVerdict.Preflight : BrowserVerdict.PassToPage;
            }

            reason = ForeignReason("Origin", origin);
            return BrowserVerdict.Refuse;
        }

        // Any other value of Sec-Fetch-Site means another site. Its pages may only link to the console.
        if (request.Site is { } site)
        {
            if (request is { IsLinkable: true, Mode: "navigate" })
            {
                return BrowserVerdict.Pass;
            }

            reason = $"Sec-Fetch-Site: {Truncated(site)} means that another site's web page sent the request. "
                + $"{NothingWasDone} A link may only lead to /; for anything else type the address, or use a program such as curl.";
            return BrowserVerdict.Refuse;
        }

        // Without Origin and Sec-Fetch-Site, only Referer can tell which page sent the request.
        if (request is { Referer: null, IsBrowserWritingByGet: true })
        {
            reason = "The browser did not say which web page sent the request, so it may be a foreign one. "
                + $"{NothingWasDone} Use the console at /, or a program such as curl.";
            return BrowserVerdict.Refuse;
        }

        if (request.Referer is not { } referer || request.IsLinkable || IsPageOfCluster(referer, host))
        {
            return BrowserVerdict.Pass;
        }

        reason = ForeignReason("Referer", referer);
        return BrowserVerdict.Refuse;
    }

    private static string ForeignReason(string header, string url)
    {
        var remedy = AuthorityOf(url, out _) is { } authority
            ? $"If it is a page of this cluster, for example behind a proxy, start the process with --allowed-hosts {Truncated(authority)}."
            : "Open the page at an address of the cluster, or use a program such as curl.";
        return $"{header}: {Truncated(url)} belongs to another site. "
            + $"Only pages of this cluster's nodes and routers may send requests. {NothingWasDone} {remedy}";
    }

    /// <summary>True if the page at a URL was served by the host that it now calls, or by another address of the cluster.</summary>
    private bool IsPageOfCluster(string url, string? host)
    {
        if (AuthorityOf(url, out var defaultPort) is not { } authority || ParseAddress(authority, defaultPort) is not { } page)
        {
            return false;
        }

        return (host is not null && ParseAddress(host, defaultPort) == page)
            || allowedHosts.Any(name => Normalized(name.Port == 0 ? name with { Port = defaultPort } : name) == page)
            || clusterAddresses().Any(address => Normalized(address) == page);
    }

    private bool IsAllowed(ReadOnlySpan<char> name)
    {
        for (var i = 0; i < allowedHosts.Count; i++)
        {
            if (Same(name, HostNameOf(allowedHosts[i].Host)))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>The part between scheme and path; null if the origin is not HTTP, such as <c>null</c>.</summary>
    private static string? AuthorityOf(string url, out int defaultPort)
    {
        var isTls = url.StartsWith("https://", StringComparison.OrdinalIgnoreCase);
        defaultPort = isTls ? 443 : 80;
        if (!isTls && !url.StartsWith("http://", StringComparison.OrdinalIgnoreCase))
        {
            return null;
        }

        var afterScheme = url[(isTls ? "https://" : "http://").Length..];
        var end = afterScheme.AsSpan().IndexOfAny('/', '?', '#');
        return end < 0 ? afterScheme : afterScheme[..end];
    }

    private static HostPort? ParseAddress(string authority, int defaultPort)
    {
        var hasPort = authority.LastIndexOf(':') > authority.LastIndexOf(']');
        return HostPort.TryParse(hasPort ? authority : $"{authority}:{defaultPort}", out var address, out _) ? Normalized(address) : null;
    }

    /// <summary>Normalizes an address, so that all names of the loopback address compare equal.</summary>
    private static HostPort Normalized(HostPort address)
    {
        var name = HostNameOf(address.Host).ToString().ToLowerInvariant();
        var host = IPAddress.TryParse(name, out var ip) ? ip.ToString() : name;
        return address with { Host = host is "127.0.0.1" or "::1" ? "localhost" : host };
    }

    /// <summary>The host without its port, and without the final dot of an absolute name.</summary>
    private static ReadOnlySpan<char> HostNameOf(ReadOnlySpan<char> host)
    {
        var colon = host.LastIndexOf(':');

        // The last colon begins a port if it is the only colon, or if it follows the bracket that closes an IPv6 address.
        var isOnlyColon = colon > host.LastIndexOf(']') && host.IndexOf(':') == colon;
        var followsBracket = colon > 0 && host[colon - 1] == ']';
        var name = isOnlyColon || followsBracket ? host[..colon] : host;
        return name.EndsWith('.') ? name[..^1] : name;
    }

    private static bool Same(ReadOnlySpan<char> one, ReadOnlySpan<char> other) => one.Equals(other, StringComparison.OrdinalIgnoreCase);

    private static string Truncated(string text) => text.Length <= 200 ? text : text[..200] + "…";
}
