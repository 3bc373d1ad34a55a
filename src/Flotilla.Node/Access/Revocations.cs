using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;

namespace Flotilla.Node.Access;

/// <summary>Decides which certificates are refused: those that are revoked, and those of removed nodes.</summary>
/// <remarks>
/// <list type="number">
/// <item>Both concern only the certificates that were issued until then. A revocation is final, and a removal ends when the node is
/// admitted again.</item>
/// <item>A removal never refuses a member of a shard. So it can be recorded before the node has handed over its replicas, and no race with
/// a new membership can cost a shard its majority.</item>
/// </list>
/// </remarks>
public static class Revocations
{
    /// <summary>
    /// Returns a check for <see cref="Credentials.Revocations"/> that uses the newest access document this process knows.
    /// </summary>
    public static Func<Identity, DateTimeOffset, string?> By(IAccess access) => (identity, issuedAt) =>
        RefusalIfRevoked(access, identity, issuedAt) ?? RefusalIfRemoved(access, identity, issuedAt);

    /// <summary>Whether the certificate of a connection is refused because its node was removed, and is not revoked as well.</summary>
    public static bool IsOnlyRemoved(IAccess access, ConnectionSecurity connection) =>
        connection?.Certificate is var (identity, issuedAt)
        && RefusalIfRemoved(access, identity, issuedAt) is not null
        && RefusalIfRevoked(access, identity, issuedAt) is null;

    private static string? RefusalIfRevoked(IAccess access, Identity identity, DateTimeOffset issuedAt) =>
        AccessRules.Of(access.State).RevokedUntil(identity) is { } until && issuedAt <= until
            ? $"it was issued on {issuedAt.UtcDateTime:yyyy-MM-dd HH:mm:ss} UTC, and certificates of {identity} issued up to "
                + $"{until.UtcDateTime:yyyy-MM-dd HH:mm:ss} are revoked: make a new one, and check the clocks if it is newer"
            : null;

    private static string? RefusalIfRemoved(IAccess access, Identity identity, DateTimeOffset issuedAt)
    {
        var removedAt = identity.Kind == IdentityKind.Node ? AccessRules.Of(access.State).RemovedAt(identity.Name) : null;
        return issuedAt <= removedAt && !access.IsMember(identity.Name)
            ? $"node {identity.Name} was removed from the cluster: to use it again, run "
                + $"{ShellLine.Of("flotilla add-node", identity.Name)} with its RPC address"
            : null;
    }

    /// <summary>
    /// The latest time of issue that a certificate issued now can carry. Many certificates have a resolution of one second, so this is the
    /// end of the current second. The caller waits until then before new certificates are issued.
    /// </summary>
    internal static DateTimeOffset Until(DateTimeOffset now) =>
        DateTimeOffset.FromUnixTimeMilliseconds((now.ToUnixTimeSeconds() * 1000) + 999);
}
