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

    /// <summary>The version of the rights with which the caller was found.</summary>
    internal AccessRules Rules { get; }

    /// <summary>The connection.</summary>
    internal ConnectionSecurity Security { get; }

    /// <summary>When the token ends by itself; null for never.</summary>
    internal DateTimeOffset? Ends { get; init; }

    /// <summary>The user; null for processes of the cluster, for nobody, and for a name that has no rights.</summary>
    public AccessUser? User { get; internal init; }

    /// <summary>The token, which is a secret; null for none.</summary>
    internal string? Token { get; }

    /// <summary>A node or a router. They carry out requests of others, which they have checked.</summary>
    public bool IsProcess => Identity is { Kind: not IdentityKind.User };

    /// <summary>Whether the caller has a right for the whole cluster.</summary>
    public bool Has(PermissionKind kind) => IsProcess || User?.Has(kind) == true;

    /// <inheritdoc/>
    public override string ToString() => Identity?.ToString() ?? "nobody";
}
