using Flotilla.Contracts.Security;

namespace Flotilla.Node.Access;

/// <summary>Which certificates are revoked.</summary>
public static class Revocations
{
    /// <summary>
    /// Returns a check for <see cref="Credentials.Revocations"/> that uses the newest access document this process knows.
    /// </summary>
    public static Func<Identity, DateTimeOffset, string?> By(IAccess access) => (identity, issuedAt) =>
        AccessRules.Of(access.State).RevokedUntil(identity) is { } until && issuedAt <= until
            ? $"it was issued on {issuedAt.UtcDateTime:yyyy-MM-dd HH:mm:ss} UTC, and certificates of {identity} issued up to "
                + $"{until.UtcDateTime:yyyy-MM-dd HH:mm:ss} are revoked: make a new one, and check the clocks if it is newer"
            : null;

    /// <summary>
    /// The latest time of issue that a certificate issued now can carry. Many certificates have a resolution of one second, so this is the
    /// end of the current second. The caller waits until then before new certificates are issued.
    /// </summary>
    internal static DateTimeOffset Until(DateTimeOffset now) =>
        DateTimeOffset.FromUnixTimeMilliseconds((now.ToUnixTimeSeconds() * 1000) + 999);
}
