using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Net;

namespace Flotilla.Contracts;

/// <summary>
/// A network address in the form <c>HOST:PORT</c>. The host is a name, an IPv4 address, or an IPv6 address in square brackets. This type
/// does not resolve names; they are resolved for each connection.
/// </summary>
/// <param name="Host">The name or address, without brackets; never empty.</param>
/// <param name="Port">The port, from 0 to 65535. For a listener, 0 selects any free port.</param>
public readonly record struct HostPort(string Host, int Port)
{
    /// <summary>Gets whether the host is a loopback address: <c>localhost</c>, 127.0.0.0/8 or <c>::1</c>.</summary>
    public bool IsLoopback => Host.Equals("localhost", StringComparison.OrdinalIgnoreCase)
        || (IPAddress.TryParse(Host, out var address) && IPAddress.IsLoopback(address));

    /// <summary>Parses <c>HOST:PORT</c>. Returns false and a description of the problem if the text is invalid.</summary>
    public static bool TryParse([NotNullWhen(true)] string? text, out HostPort result, out string problem)
    {
        result = default;
        var colon = text?.LastIndexOf(':') ?? -1;
        if (text is null || colon <= 0)
        {
            problem = $"'{text}' is not HOST:PORT, for example 127.0.0.1:8001";
            return false;
        }

        var host = text[..colon];
        if (host is ['[', .. var inner, ']'])
        {
            if (!IPAddress.TryParse(inner, out var address) || address.AddressFamily != System.Net.Sockets.AddressFamily.InterNetworkV6)
            {
                problem = $"'{inner}' in '{text}' is not an IPv6 address";
                return false;
            }

            host = inner;
        }
        else if (host.Contains(':', StringComparison.Ordinal))
        {
            problem = $"'{text}': an IPv6 address goes into brackets, for example [::1]:8001, and a URL's http:// does not belong here";
            return false;
        }
        else if (Uri.CheckHostName(host) == UriHostNameType.Unknown)
        {
            problem = $"'{host}' in '{text}' is not a host name";
            return false;
        }

        if (!int.TryParse(text.AsSpan(colon + 1), NumberStyles.None, CultureInfo.InvariantCulture, out var port) || port > 65535)
        {
            problem = $"'{text[(colon + 1)..]}' in '{text}' is not a port (0 to 65535)";
            return false;
        }

        problem = "";
        result = new HostPort(host, port);
        return true;
    }

    /// <summary>Parses <c>HOST:PORT</c>. Throws <see cref="FormatException"/> with a description of the problem.</summary>
    public static HostPort Parse(string text) =>
        TryParse(text, out var result, out var problem) ? result : throw new FormatException(problem);

    /// <summary>Formats the address as <c>HOST:PORT</c>, with brackets around an IPv6 address.</summary>
    public override string ToString() => Host.Contains(':', StringComparison.Ordinal) ? $"[{Host}]:{Port}" : $"{Host}:{Port}";
}
