using System.Net;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;

namespace Flotilla.Node.Access;

/// <summary>Who sends a request, as <see cref="Authorizer"/> has found out. Immutable.</summary>
public sealed class Caller
{
    internal Caller(AccessRules rules, ConnectionSecurity security, string? token, IPAddress? from)
    {
        Rules = rules;
        Security = security;
        Token = token;
        From = from;
    }

    /// <summary>Whom the certificate or the token names; null for nobody.</summary>
    public Identity? Identity { get; internal init; }

    /// <summary>The client's address; null if unknown.</summary>
    public IPAddress? From { get; }

    /// <summary>Why a token was not accepted, for the client; null without one.</summary>
    public string? Problem { get; internal init; }

    /// <summary>The version of the users and permissions under which the caller was identified.</summary>
    internal AccessRules Rules { get; }

    /// <summary>The connection.</summary>
    internal ConnectionSecurity Security { get; }

    /// <summary>When the token expires; null for never.</summary>
    internal DateTimeOffset? Ends { get; init; }

    /// <summary>The user; null for processes of the cluster, for anonymous callers, and for a name that has no permissions.</summary>
    public AccessUser? User { get; internal init; }

    /// <summary>The token, which is a secret; null for none.</summary>
    internal string? Token { get; }

    /// <summary>Whether the caller is a node or a router. These forward client requests that they have already authorized.</summary>
    public bool IsProcess => Identity is { Kind: not IdentityKind.User };

    /// <summary>Whether the caller has a cluster-wide permission.</summary>
    public bool Has(PermissionKind kind) => IsProcess || User?.Has(kind) == true;

    /// <inheritdoc/>
    public override string ToString() => Identity?.ToString() ?? "nobody";
}
