using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Node.Access;

namespace Flotilla.Server.Insight;

/// <summary>
/// The key prefixes that a caller has requested and may see. The <c>operate</c> permission shows everything, as it does in a backup.
/// </summary>
/// <param name="Prefix">The requested key prefix.</param>
/// <param name="Readable">The parts of that prefix that the caller may read. None is a prefix of another.</param>
/// <param name="User">Only the clients of this user are shown; null for all.</param>
internal sealed record VisiblePrefixes(byte[] Prefix, byte[][] Readable, string? User)
{
    /// <summary>Computes the visible prefixes of a caller that the authorizer has accepted.</summary>
    public static VisiblePrefixes Of(Authorizer? authorizer, Caller? caller, byte[] prefix)
    {
        if (authorizer is not { Mode: AuthMode.On } || caller!.Has(PermissionKind.Operate))
        {
            return new(prefix, [prefix], null);
        }

        var readable = authorizer.PrefixesFor(caller, isWrite: false, prefix)
            .Where(candidate => authorizer.HasPermission(caller, isWrite: false, candidate.Span));
        return new(prefix, [.. readable.Select(static candidate => candidate.ToArray())], caller.User?.Name ?? "");
    }

    /// <summary>Whether the caller may see that this client has sent a request.</summary>
    public bool Shows(ClientDocument client) => User is null || client.User == User;

    /// <summary>
    /// Whether a request is included in the caller's report. A request without a key is included only if its client is visible.
    /// </summary>
    public bool Counts(byte[] key, ClientDocument client) => key.Length == 0 ? Prefix.Length == 0 && Shows(client) : IsReadable(key);

    /// <summary>Whether everything that is visible through <c>other</c> is also visible through this instance.</summary>
    public bool Includes(VisiblePrefixes other) => (User is null || User == other.User) && Array.TrueForAll(other.Readable, IsReadable);

    private bool IsReadable(byte[] key) => Array.Exists(Readable, prefix => key.AsSpan().StartsWith(prefix));
}
