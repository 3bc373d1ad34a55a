using System.Text;

namespace Flotilla.Node.Access;

/// <summary>What a right is for.</summary>
public enum RightKind
{
    /// <summary>To read, list and watch records.</summary>
    Read,

    /// <summary>The same, and to write them.</summary>
    Write,

    /// <summary>To change nodes, shards, modes and the ring, and to take backups.</summary>
    Operate,

    /// <summary>To change users and their rights.</summary>
    Admin,

    /// <summary>To take backups.</summary>
    Backup,

    /// <summary>To use the Redis channels with a prefix. A user with such rights has no other channels.</summary>
    Channels,

    /// <summary>Takes away the Redis channels that every user has by default.</summary>
    NoChannels,
}

/// <summary>A right of a user, with a text such as <c>read PREFIX</c> or <c>operate</c>. Immutable.</summary>
public sealed class Right
{
    /// <summary>The longest prefix, in characters.</summary>
    public const int MaxPrefix = 1024;

    private readonly byte[] _prefix;

    private Right(RightKind kind, string prefix)
    {
        (Kind, Prefix) = (kind, prefix);
        _prefix = Encoding.UTF8.GetBytes(prefix);
    }

    /// <summary>What it is for.</summary>
    public RightKind Kind { get; }

    /// <summary>Keys or channels that begin with it; empty for all, and for rights about the whole cluster.</summary>
    public string Prefix { get; }

    /// <summary>Releases before format level 8 would skip this right, and so give its user all channels.</summary>
    public bool NeedsUpgrade => Kind is RightKind.Backup or RightKind.Channels or RightKind.NoChannels;

    /// <summary>The prefix as the bytes of keys.</summary>
    internal ReadOnlyMemory<byte> PrefixBytes => _prefix;

    /// <summary>Parses a right. Returns null and a reason if it is none.</summary>
    public static Right? Parse(string text, out string problem)
    {
        ArgumentNullException.ThrowIfNull(text);
        var space = text.IndexOf(' ', StringComparison.Ordinal);
        var (name, prefix) = space < 0 ? (text, "") : (text[..space], text[(space + 1)..]);
        RightKind? kind = name switch
        {
            "read" => RightKind.Read,
            "write" => RightKind.Write,
            "operate" => RightKind.Operate,
            "admin" => RightKind.Admin,
            "backup" => RightKind.Backup,
            "channels" => RightKind.Channels,
            "no-channels" => RightKind.NoChannels,
            _ => null,
        };
        problem = kind is null ? $"'{name}' is no right: read PREFIX, write PREFIX, channels PREFIX, no-channels, backup, operate or admin"
            : kind is not (RightKind.Read or RightKind.Write or RightKind.Channels) && prefix.Length > 0
                ? $"{name} is for the whole cluster and takes no prefix"
            : prefix.Length > MaxPrefix ? $"a prefix has at most {MaxPrefix} characters"
            : "";
        return problem.Length == 0 ? new Right(kind!.Value, prefix) : null;
    }

    /// <summary>Whether this right allows to read or write all keys that begin with <paramref name="prefix"/>.</summary>
    public bool Covers(bool isWrite, ReadOnlySpan<byte> prefix) =>
        Kind is RightKind.Read or RightKind.Write && (!isWrite || Kind == RightKind.Write) && prefix.StartsWith(_prefix);

    /// <summary>The text.</summary>
    public override string ToString()
    {
        var name = Kind == RightKind.NoChannels ? "no-channels" : Kind.ToString().ToLowerInvariant();
        return Prefix.Length == 0 ? name : $"{name} {Prefix}";
    }
}
