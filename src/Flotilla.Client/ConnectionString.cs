using System.Globalization;
using System.Text.RegularExpressions;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;

namespace Flotilla.Client;

/// <summary>Reads a connection string: addresses and <c>name=value</c> options, separated by commas (docs/dotnet/client.md).</summary>
internal static partial class ConnectionString
{
    private const string Names =
        "timeout, connectTimeout, maxConnections, ca, certificate, token, tokenFile, directRouting, autoBatch, exactlyOnce, name";

    private const string CommaAdvice = "separate addresses and options by commas, as in kv1:8001,kv2:8001,timeout=5s";
    private const string Authentication = "use token, tokenFile or certificate, which also name the user";
    private const string HttpPort = "name the HTTP port of a node, as in 127.0.0.1:8001";

    /// <summary>The secret part of a token.</summary>
    [GeneratedRegex(@"(?<=\.)[\w-]{32,}", RegexOptions.None, Timeout.Infinite)]
    private static partial Regex Secret { get; }

    /// <exception cref="FormatException">The text is not valid.</exception>
    /// <exception cref="CredentialsException">A file that it names can't be used.</exception>
    public static FlotillaClientOptions Parse(string text, Func<string>? givenToken = null)
    {
        var endpoints = new List<HostPort>();
        var options = new FlotillaClientOptions { Endpoints = endpoints, DirectRouting = true, AutoBatch = true };
        string? ca = null, certificate = null, tokenFile = null, token = null;
        var hasTls = false;
        foreach (var part in text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            var words = part.Split('=', 2, StringSplitOptions.TrimEntries);
            if (words is not [var name, var value] || name.Contains(':', StringComparison.Ordinal))
            {
                // This part is an address. If a colon comes before the "=", the part is a URL with a query.
                hasTls |= part.StartsWith("https://", StringComparison.OrdinalIgnoreCase);
                endpoints.Add(ParseAddress(part));
                continue;
            }

            // These characters suggest that options were separated by something other than commas, unless they are in a file's path.
            if (value.AsSpan().ContainsAny(";&=") && !File.Exists(value))
            {
                throw Invalid(CommaAdvice);
            }

            switch (name.ToLowerInvariant())
            {
                case "timeout": options = options with { Timeout = ParseTime(name, value) }; break;
                case "connecttimeout": options = options with { ConnectTimeout = ParseTime(name, value) }; break;
                case "maxconnections": options = options with { MaxConnections = ParseConnections(name, value) }; break;
                case "directrouting": options = options with { DirectRouting = ParseBool(name, value) }; break;
                case "autobatch": options = options with { AutoBatch = ParseBool(name, value) }; break;
                case "exactlyonce": options = options with { ExactlyOnce = ParseBool(name, value) }; break;
                case "name" when !FlotillaClientOptions.IsName(value):
                    throw Invalid($"name can have {FlotillaClientOptions.NameRule}");
                case "name": options = options with { Name = value }; break;
                case "ca": ca = value; break;
                case "certificate": certificate = value; break;
                case "tokenfile" when Secret.IsMatch(value) && !File.Exists(value):
                    throw Invalid("tokenFile needs a path; use token=");
                case "tokenfile": tokenFile = value; break;
                case "token": token = value; break;

                // The value is not shown, since it may be a password that was meant for another system.
                default: throw Invalid($"there is no option '{name}'; {AdviceFor(name)}");
            }
        }

        if (endpoints.Count == 0)
        {
            throw Invalid("it has no address, such as 127.0.0.1:8001");
        }

        if (new object?[] { tokenFile, token, givenToken }.Count(static source => source is not null) > 1)
        {
            throw Invalid("give only one of token, tokenFile and a function for the token");
        }

        givenToken ??= token is null ? null : () => token;
        if (givenToken is not null)
        {
            return options with { Credentials = Credentials.FromFiles(ca, certificate).WithToken(givenToken) };
        }

        var needsCredentials = hasTls || ca is not null || certificate is not null || tokenFile is not null;
        return needsCredentials ? options with { Credentials = Credentials.FromFiles(ca, certificate, tokenFile) } : options;
    }

    // These are the options of StackExchange.Redis and of SQL databases.
    private static string AdviceFor(string name) => name.ToLowerInvariant() switch
    {
        "password" or "pwd" or "user" or "username" or "user id" => Authentication,
        "ssl" or "tls" or "sslhost" or "encrypt" => "for TLS use ca=FILE, or https:// before the addresses",
        "server" or "host" or "port" or "endpoint" or "endpoints" or "data source" => "write addresses without a name, as in kv1:8001",
        "synctimeout" or "asynctimeout" => "use timeout, as in timeout=5s",
        "abortconnect" or "connectretry" => "leave it out: the client connects at its first call, and again after each failure",
        "database" or "defaultdatabase" or "prefix" or "instancename" => "give the keys a prefix, such as by AddFlotilla().WithPrefix",
        _ => $"the options are {Names}",
    };

    private static HostPort ParseAddress(string text)
    {
        var (scheme, hostAndPort) = text.Split("://", 2) is [var before, var after] ? (before, after.TrimEnd('/')) : ("http", text);
        var advice = text switch
        {
            _ when text.AsSpan().ContainsAny("; \t\n") => CommaAdvice,
            ['"' or '\'', ..] => "leave out the quotes",
            _ when scheme.ToLowerInvariant() is not ("http" or "https") => $"this client speaks HTTP, not {scheme}: {HttpPort}",
            _ when hostAndPort.Contains('@', StringComparison.Ordinal) =>
                $"an address can't contain a user or a password; {Authentication}",
            _ when hostAndPort.AsSpan().ContainsAny("/?=") => $"an address ends with its port; {CommaAdvice}",
            _ => null,
        };
        if (advice is not null)
        {
            throw Invalid(advice);
        }

        return HostPort.TryParse(hostAndPort, out var address, out var problem) ? address : throw Invalid(problem);
    }

    private static TimeSpan ParseTime(string name, string value)
    {
        var (digits, unitMs) = value switch
        {
            [.. var number, 'm', 's'] => (number, 1),
            [.. var number, 's'] => (number, 1000),
            [.. var number, 'm'] => (number, 60_000),
            _ => ("", 0),
        };
        var isNumber = double.TryParse(digits, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var count);
        return isNumber && count * unitMs is >= 1 and <= 3_600_000
            ? TimeSpan.FromMilliseconds(count * unitMs)
            : throw Invalid($"{name} is '{value}', and must be a time from 1ms to 60m, such as 500ms or 5s");
    }

    private static int ParseConnections(string name, string value) =>
        int.TryParse(value, NumberStyles.None, CultureInfo.InvariantCulture, out var count) && count is >= 2 and <= 20_000
            ? count
            : throw Invalid($"{name} is '{value}', and must be a number from 2 to 20000");

    private static bool ParseBool(string name, string value) =>
        bool.TryParse(value, out var isOn) ? isOn : throw Invalid($"{name} is '{value}', and must be true or false");

    private static FormatException Invalid(string problem) =>
        new($"Flotilla's connection string is not valid: {Secret.Replace(problem, "…")}");
}
