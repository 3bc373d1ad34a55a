using System.Globalization;
using System.Text.RegularExpressions;
using System.Web;
using Flotilla.Backup.Format;
using Flotilla.Cli.Flags;
using Flotilla.Contracts;

namespace Flotilla.Cli.FromRedis;

/// <summary>The address of a Redis, and the credentials for it.</summary>
/// <param name="Address">The server, or any server of a Redis Cluster.</param>
/// <param name="IsTls">The scheme is <c>rediss</c>.</param>
/// <param name="Database">The number of the database.</param>
/// <param name="User">Empty for Redis's default user.</param>
/// <param name="Password">Empty for none.</param>
internal sealed partial record RedisUrl(HostPort Address, bool IsTls, int Database, byte[] User, byte[] Password)
{
    /// <summary>What a URL looks like.</summary>
    public const string Form = "redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE], or rediss://… for TLS";

    /// <summary>The server's certificate must be for one of these names or addresses.</summary>
    public IReadOnlyList<string> TlsNames { get; init; } = [Address.Host];

    /// <summary>The URL names no database, so it means all.</summary>
    public bool IsWhole { get; init; }

    /// <summary>Reads a URL. As for <c>redis-cli</c>, a single word before the <c>@</c> is the password.</summary>
    /// <param name="text">The URL.</param>
    /// <param name="password">A password from elsewhere, which overrides that of the URL; null for none. With it, a single word before the
    /// <c>@</c> is the user.</param>
    /// <exception cref="UsageException">It is malformed. The message does not repeat it, since any part may be a password.</exception>
    public static RedisUrl Parse(string text, byte[]? password)
    {
        var parts = Parts().Match(text).Groups;
        var port = parts["port"].Success ? parts["port"].Value : "6379";

        // If the pattern does not match, the host is empty, so this also refuses every other malformed URL.
        if (!HostPort.TryParse($"{parts["host"]}:{port}", out var address, out _))
        {
            throw new UsageException(text.EndsWith(".rdb", StringComparison.OrdinalIgnoreCase)
                ? $"this is not a URL: {RdbFile.Advice}"
                : $"the URL must be {Form}");
        }

        var (user, passwordInUrl) = parts["login"].Value.Split(':', 2) switch
        {
            [var name, var secret] => (name, secret),
            var words when password is null => ("", words[0]),
            var words => (words[0], ""),
        };

        // The leading 0 makes a missing number parse as database 0.
        var database = int.Parse($"0{parts["database"]}", CultureInfo.InvariantCulture);
        return new RedisUrl(address, parts["tls"].Success, database, Decode(user), password ?? Decode(passwordInUrl))
        {
            IsWhole = parts["database"].Length == 0,
        };
    }

    /// <summary>The URL without user and password.</summary>
    public override string ToString() => $"redis{(IsTls ? "s" : "")}://{Address}/{Database}";

    // The decoder would turn a plus into a space, which is right only in the query of a URL. So each plus is escaped first.
    private static byte[] Decode(string text) => HttpUtility.UrlDecodeToBytes(text.Replace("+", "%2B", StringComparison.Ordinal));

    [GeneratedRegex(
        @"^redis(?<tls>s)?://((?<login>.*)@)?(?<host>\[[^\]@]+\]|[^:/@]+)(:(?<port>[0-9]+))?(/(?<database>[0-9]{0,9}))?$",
        RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 1000)]
    private static partial Regex Parts();
}
