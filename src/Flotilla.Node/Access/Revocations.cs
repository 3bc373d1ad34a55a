using Flotilla.Contracts.Security;

namespace Flotilla.Node.Access;

/// <summary>Which certificates are revoked.</summary>
public static class Revocations
{
    /// <summary>Decides by the newest rights that a process knows: <see cref="Credentials.Revocations"/>.</summary>
    public static Func<Identity, DateTimeOffset, string?> By(IAccess access) => (identity, made) =>
        AccessRules.Of(access.State).RevokedUntil(identity) is { } until && made <= until
            ? $"it was issued on {made.UtcDateTime:yyyy-MM-dd HH:mm:ss} UTC, and certificates of {identity} issued up to "
                + $"{until.UtcDateTime:yyyy-MM-dd HH:mm:ss} are revoked: make a new one, and check the clocks if it is newer"
            : null;

    /// <summary>
    /// The last moment that a certificate of now may name as its making. Many name only the second, so it is the end of this one: whoever
    /// revokes waits for it, and makes new ones afterwards.
    /// </summary>
    internal static DateTimeOffset Until(DateTimeOffset now) =>
        DateTimeOffset.FromUnixTimeMilliseconds((now.ToUnixTimeSeconds() * 1000) + 999);
}
