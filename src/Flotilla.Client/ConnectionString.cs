using System.Globalization;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;

namespace Flotilla.Client;

/// <summary>Reads a connection string: addresses and <c>name=value</c> options, separated by commas (docs/dotnet/client.md).</summary>
internal static class ConnectionString
{
    private const string Names = "timeout, connectTimeout, ca, certificate, tokenFile, directRouting, autoBatch, exactlyOnce";

    /// <exception cref="FormatException">The text is not valid.</exception>
    /// <exception cref="CredentialsException">A file that it names can't be used.</exception>
    public static FlotillaClientOptions Parse(string text)
    {
        var endpoints = new List<HostPort>();
        var options = new FlotillaClientOptions { Endpoints = endpoints, DirectRouting = true, AutoBatch = true };
        string? ca = null, certificate = null, token = null;
        var hasTls = false;
        foreach (var part in text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            if (part.Split('=', 2, StringSplitOptions.TrimEntries) is not [var name, var value])
            {
                hasTls |= part.StartsWith("https://", StringComparison.OrdinalIgnoreCase);
                endpoints.Add(Address(part));
                continue;
            }

            switch (name.ToLowerInvariant())
            {
                case "timeout": options = options with { Timeout = Time(name, value) }; break;
                case "connecttimeout": options = options with { ConnectTimeout = Time(name, value) }; break;
                case "directrouting": options = options with { DirectRouting = Switch(name, value) }; break;
                case "autobatch": options = options with { AutoBatch = Switch(name, value) }; break;
                case "exactlyonce": options = options with { ExactlyOnce = Switch(name, value) }; break;
                case "ca": ca = value; break;
                case "certificate": certificate = value; break;
                case "tokenfile": token = value; break;

                // The value is not shown, since it may be a password that was meant for another system.
                default: throw Wrong($"there is no option '{name}'; the options are {Names}");
            }
        }

        if (endpoints.Count == 0)
        {
            throw Wrong("it has no address, such as 127.0.0.1:8001");
        }

        return hasTls || (ca ?? certificate ?? token) is not null
            ? options with { Credentials = Credentials.FromFiles(ca, certificate, token) }
            : options;
    }

    private static HostPort Address(string text)
    {
        if (text.Contains('@', StringComparison.Ordinal))
        {
            throw Wrong("an address can't contain a user or a password; use tokenFile or certificate");
        }

        var isUrl = text.StartsWith("http://", StringComparison.OrdinalIgnoreCase)
            || text.StartsWith("https://", StringComparison.OrdinalIgnoreCase);
        return HostPort.TryParse(isUrl ? text.Split("//", 2)[1].TrimEnd('/') : text, out var address, out var problem)
            ? address
            : throw Wrong(problem);
    }

    private static TimeSpan Time(string name, string value)
    {
        var (digits, unitMs) = value switch
        {
            [.. var number, 'm', 's'] => (number, 1),
            [.. var number, 's'] => (number, 1000),
            [.. var number, 'm'] => (number, 60_000),
            _ => ("", 0),
        };
        return double.TryParse(digits, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var count)
            && count * unitMs is >= 1 and <= 3_600_000
            ? TimeSpan.FromMilliseconds(count * unitMs)
            : throw Wrong($"{name} is '{value}', and must be a time from 1ms to 60m, such as 500ms or 5s");
    }

    private static bool Switch(string name, string value) =>
        bool.TryParse(value, out var isOn) ? isOn : throw Wrong($"{name} is '{value}', and must be true or false");

    private static FormatException Wrong(string problem) => new($"Flotilla's connection string is not valid: {problem}");
}
