using System.Text;

namespace Flotilla.Node.Access;

/// <summary>What a permission allows.</summary>
public enum PermissionKind
{
    /// <summary>To read, list and watch records.</summary>
    Read,

    /// <summary>To read, list, watch and write records.</summary>
    Write,

    /// <summary>To change nodes, shards, modes and the ring, and to take backups.</summary>
    Operate,

    /// <summary>To change users and their permissions.</summary>
    Admin,

    /// <summary>To take backups.</summary>
    Backup,

    /// <summary>To use the pub/sub channels with a prefix. A user with such permissions may use no other channels.</summary>
    Channels,

    /// <summary>Takes away the Redis channels that every user has by default.</summary>
    NoChannels,
}

/// <summary>A permission of a user, written as text such as <c>read PREFIX</c> or <c>operate</c>. Immutable.</summary>
public sealed class Permission
{
    /// <summary>The longest prefix, in characters.</summary>
    public const int MaxPrefix = 1024;

    private readonly byte[] _prefix;

    private Permission(PermissionKind kind, string prefix)
    {
        (Kind, Prefix) = (kind, prefix);
        _prefix = Encoding.UTF8.GetBytes(prefix);
    }

    /// <summary>What the permission allows.</summary>
    public PermissionKind Kind { get; }

    /// <summary>The prefix of the keys or channels that the permission covers; empty for all, and for cluster-wide permissions.</summary>
    public string Prefix { get; }

    /// <summary>The prefix as the bytes of keys.</summary>
    internal ReadOnlyMemory<byte> PrefixBytes => _prefix;

    /// <summary>Parses a permission. Returns null and a reason if the text is invalid.</summary>
    public static Permission? Parse(string text, out string problem)
    {
        ArgumentNullException.ThrowIfNull(text);
        var space = text.IndexOf(' ', StringComparison.Ordinal);
        var (name, prefix) = space < 0 ? (text, "") : (text[..space], text[(space + 1)..]);
        PermissionKind? kind = name switch
        {
            "read" => PermissionKind.Read,
            "write" => PermissionKind.Write,
            "operate" => PermissionKind.Operate,
            "admin" => PermissionKind.Admin,
            "backup" => PermissionKind.Backup,
            "channels" => PermissionKind.Channels,
            "no-channels" => PermissionKind.NoChannels,
            _ => null,
        };
        var takesPrefix = kind is PermissionKind.Read or PermissionKind.Write or PermissionKind.Channels;
        problem = kind switch
        {
            null => $"'{name}' is not a permission. Use read PREFIX, write PREFIX, channels PREFIX, no-channels, backup, "
                + "operate or admin",
            _ when !takesPrefix && prefix.Length > 0 => $"{name} is for the whole cluster and takes no prefix",
            _ when prefix.Length > MaxPrefix => $"a prefix has at most {MaxPrefix} characters",
            _ => "",
        };
        return problem.Length == 0 ? new Permission(kind!.Value, prefix) : null;
    }

    /// <summary>Whether this permission allows reading or writing all keys that begin with <paramref name="prefix"/>.</summary>
    public bool Covers(bool isWrite, ReadOnlySpan<byte> prefix) =>
        (Kind == PermissionKind.Write || (Kind == PermissionKind.Read && !isWrite)) && prefix.StartsWith(_prefix);

    /// <summary>The text.</summary>
    public override string ToString()
    {
        var name = Kind == PermissionKind.NoChannels ? "no-channels" : Kind.ToString().ToLowerInvariant();
        return Prefix.Length == 0 ? name : $"{name} {Prefix}";
    }
}
