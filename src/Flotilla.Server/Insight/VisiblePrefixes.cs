using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Access;

namespace Flotilla.Server.Insight;

/// <summary>What a caller asks about and may see. The right <c>operate</c> shows everything, as it does in a backup.</summary>
/// <param name="Prefix">What the keys must begin with.</param>
/// <param name="Readable">The parts of that prefix that the caller may read. None begins with another.</param>
/// <param name="User">Only the clients of this user are shown; null for all.</param>
internal sealed record VisiblePrefixes(byte[] Prefix, byte[][] Readable, string? User)
{
    /// <summary>The sight of a caller who has passed the gate.</summary>
    public static VisiblePrefixes Of(Authorizer? authorizer, Caller? caller, byte[] prefix)
    {
        if (authorizer is not { Mode: AuthMode.On } || caller!.Has(PermissionKind.Operate))
        {
            return new(prefix, [prefix], null);
        }

        var readable =
            authorizer.PrefixesFor(caller, isWrite: false, prefix).Where(one => authorizer.HasPermission(caller, isWrite: false, one.Span));
        return new(prefix, [.. readable.Select(static one => one.ToArray())], caller.User?.Name ?? "");
    }

    /// <summary>Whether it may be told who has sent a request.</summary>
    public bool Shows(ClientDocument client) => User is null || client.User == User;

    /// <summary>Whether a request counts. One without a key belongs to its sender.</summary>
    public bool Counts(byte[] key, ClientDocument client) => key.Length == 0 ? Prefix.Length == 0 && Shows(client) : Reads(key);

    /// <summary>Whether it shows all that another one does.</summary>
    public bool Includes(VisiblePrefixes other) => (User is null || User == other.User) && Array.TrueForAll(other.Readable, Reads);

    private bool Reads(byte[] key) => Array.Exists(Readable, prefix => key.AsSpan().StartsWith(prefix));
}
