using System.Collections.Immutable;
using System.Security.Cryptography;
using Flotilla.Redis;

namespace Flotilla.Node.Access;

/// <summary>A user with permissions. Immutable and thread-safe.</summary>
public sealed class AccessUser
{
    internal AccessUser(StoredUser user)
    {
        Name = user.Name;

        // A permission that only a later release knows allows nothing here.
        Permissions = [.. user.Rights.Select(static text => Permission.Parse(text, out _)).OfType<Permission>()];
        Tokens = [.. user.Tokens.Select(StoredToken.Parse).OfType<StoredToken>()];
        RedisDatabase = user.RedisDatabase is { } name ? RedisDatabase.Named(name) : null;
        OnlyBacksUp = Has(PermissionKind.Backup)
            && Permissions.All(static permission => permission.Kind is PermissionKind.Backup or PermissionKind.NoChannels);

        // A user may use all channels (null), unless a permission restricts that.
        var hasLimitedChannels = OnlyBacksUp || Has(PermissionKind.Channels) || Has(PermissionKind.NoChannels);
        Channels = hasLimitedChannels
            ? [.. Permissions.Where(static permission => permission.Kind == PermissionKind.Channels)
                .Select(static permission => permission.PrefixBytes)]
            : null;
    }

    /// <summary>The name.</summary>
    public string Name { get; }

    /// <summary>What the user may do.</summary>
    public ImmutableArray<Permission> Permissions { get; }

    /// <summary>The tokens; the newest is the last one. Some may have expired.</summary>
    public ImmutableArray<StoredToken> Tokens { get; }

    /// <summary>The database that the user's Redis connections see as database 0; null to use the port's default.</summary>
    public RedisDatabase? RedisDatabase { get; }

    /// <summary>
    /// The user may only take backups, and is denied even what needs no permission on the Redis ports, such as pub/sub and stored scripts.
    /// </summary>
    public bool OnlyBacksUp { get; }

    /// <summary>The prefixes of the user's Redis channels; null if there is no limit.</summary>
    public ImmutableArray<ReadOnlyMemory<byte>>? Channels { get; }

    /// <summary>Whether the user has a cluster-wide permission. The permission to operate includes the one to take backups.</summary>
    public bool Has(PermissionKind kind) => Permissions.Any(permission =>
        permission.Kind == kind || (permission.Kind == PermissionKind.Operate && kind == PermissionKind.Backup));

    /// <summary>Whether the user may use all channels that begin with a prefix.</summary>
    public bool MayUseChannels(ReadOnlyMemory<byte> prefix) => Channels?.Any(own => prefix.Span.StartsWith(own.Span)) ?? true;

    /// <summary>Whether the user may read or write all keys that begin with a prefix.</summary>
    public bool May(bool isWrite, ReadOnlySpan<byte> prefix)
    {
        foreach (var permission in Permissions)
        {
            if (permission.Covers(isWrite, prefix))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Finds a token of the user, even an expired one; null if none matches. Takes the same time for every wrong token.</summary>
    internal StoredToken? Find(string token)
    {
        var hash = StoredToken.HashOf(token);
        StoredToken? found = null;
        foreach (var known in Tokens)
        {
            found = CryptographicOperations.FixedTimeEquals(known.Hash.Span, hash) ? known : found;
        }

        return found;
    }
}
