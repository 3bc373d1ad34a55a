using System.Net;
using System.Text;
using System.Text.Encodings.Web;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;

namespace Flotilla.Node.Access;

/// <summary>Why a request is refused.</summary>
public enum AuthCode
{
    /// <summary>The request has no credentials, or invalid ones.</summary>
    Unauthenticated,

    /// <summary>The caller lacks the required permission.</summary>
    Forbidden,

    /// <summary>This process does not know the current permissions.</summary>
    Unknown,
}

/// <summary>A refusal of <see cref="Authorizer"/>.</summary>
/// <param name="Code">The kind.</param>
/// <param name="Detail">The reason and what to do, for the client.</param>
public sealed record AuthRefusal(AuthCode Code, string Detail);

/// <summary>
/// Authenticates the sender of a request, and decides what the sender may do. All client requests pass through it, whatever the protocol.
/// Anything that no permission allows is refused. Thread-safe.
/// </summary>
/// <param name="options">The settings.</param>
/// <param name="access">The users and their permissions.</param>
/// <param name="audit">Records each refusal.</param>
/// <param name="clock">Decides whether tokens have expired; null for this machine's clock.</param>
public sealed class Authorizer(AuthOptions options, IAccess access, AuditLog audit, TimeProvider? clock = null)
{
    private const int ShownKeyBytes = 200;

    private readonly TimeProvider _clock = clock ?? Machine.Current;

    private DateTimeOffset Now => _clock.GetUtcNow();

    /// <summary>Whether permissions are ignored, only logged, or enforced.</summary>
    public AuthMode Mode => options.Mode;

    /// <summary>Starts measuring how stale the known permissions are, if a maximum age is set.</summary>
    public void Start()
    {
        if (options.MaxAge is not null)
        {
            access.MeasureAge();
        }
    }

    /// <summary>Finds out who sends a request.</summary>
    /// <param name="last">The answer for the last request of the same connection, or null.</param>
    /// <param name="security">The connection.</param>
    /// <param name="token">The token that came with the request; null for none, and empty for one that can't be read.</param>
    /// <param name="from">The client's address.</param>
    public Caller Identify(Caller? last, ConnectionSecurity security, ReadOnlyMemory<char>? token, IPAddress? from)
    {
        ArgumentNullException.ThrowIfNull(security);
        var state = access.State;

        if (last is not null && IsStillValid(last, state, token))
        {
            return last;
        }

        var rules = AccessRules.Of(state);
        return token is { } given ? ByToken(rules, security, given.ToString(), from) : ByCertificate(rules, security, from);
    }

    /// <summary>Whether the users are unchanged, the token is the same (or again absent), and the token has not expired.</summary>
    private bool IsStillValid(Caller last, AccessState state, ReadOnlyMemory<char>? token)
    {
        // A node that is being removed loses its access when it leaves its last shard, which does not change the users.
        if (!ReferenceEquals(last.Rules.State, state) || (last.IsProcess && last.Security.Identity is null))
        {
            return false;
        }

        var isSameToken = token is { } given ? last.Token is not null && given.Span.SequenceEqual(last.Token) : last.Token is null;
        return isSameToken && (last.Ends is not { } expiry || Now < expiry);
    }

    private static Caller ByCertificate(AccessRules rules, ConnectionSecurity security, IPAddress? from)
    {
        var identity = security.Identity;
        return new Caller(rules, security, null, from)
        {
            Identity = identity,
            User = identity is { Kind: IdentityKind.User, Name: var name } ? rules.Find(name) : null,
            Problem = security.Refusal is { } why ? $"The client certificate is refused: {why}." : null,
        };
    }

    private Caller ByToken(AccessRules rules, ConnectionSecurity security, string text, IPAddress? from)
    {
        // A token has the form USER.SECRET.
        var dot = text.LastIndexOf('.');
        var owner = dot > 0 ? rules.Find(text[..dot]) : null;
        var known = owner?.Find(text);
        var problem = ProblemOfToken(text, known, security, from);
        return new Caller(rules, security, text, from)
        {
            Identity = problem is null ? new Identity(IdentityKind.User, owner!.Name) : null,
            User = problem is null ? owner : null,
            Ends = problem is null ? known!.Ends : null,
            Problem = problem,
        };
    }

    /// <summary>Why a token is not accepted; null if it is. <paramref name="known"/> is the stored token that matches, if any.</summary>
    private string? ProblemOfToken(string text, StoredToken? known, ConnectionSecurity security, IPAddress? from)
    {
        if (!security.IsTls && (from is null || !IPAddress.IsLoopback(from)))
        {
            return "The token came over a connection without TLS, so others may have read it: revoke it, and send the new one over https.";
        }

        if (text.Length == 0)
        {
            return "The token is missing: HTTP and gRPC send it as Authorization: Bearer TOKEN.";
        }

        if (known is null)
        {
            return "The token is not valid. It may have expired or been revoked.";
        }

        return known.IsValidAt(Now) ? null : $"The token expired on {known.Ends?.UtcDateTime:yyyy-MM-dd HH:mm:ss} UTC: get a new one.";
    }

    /// <summary>Identifies a caller again under the newest rules: a token or certificate may have expired or been revoked since.</summary>
    public Caller Renew(Caller caller)
    {
        ArgumentNullException.ThrowIfNull(caller);
        return Identify(caller, caller.Security, caller.Token?.AsMemory(), caller.From);
    }

    /// <summary>
    /// Authorizes a request that concerns the whole cluster. Returns null if it is allowed. Unauthorized changes of users are refused even
    /// in mode log.
    /// </summary>
    /// <param name="caller">The sender.</param>
    /// <param name="permission">The required permission; null if any known user may do it.</param>
    /// <param name="what">The request, for the audit log.</param>
    public AuthRefusal? Check(Caller caller, PermissionKind? permission, string what)
    {
        ArgumentNullException.ThrowIfNull(caller);
        var isPermitted = caller.User is { } user && (permission is null || user.Has(permission.Value));
        if (IsTrustedProcess(caller) || (isPermitted && IsCurrent(caller)))
        {
            return null;
        }

        var reason = permission is null
            ? "has no permissions here"
            : $"needs the {permission.Value.ToString().ToLowerInvariant()} permission";
        return Refuse(caller, what, key: null, reason, isAlwaysEnforced: permission == PermissionKind.Admin);
    }

    /// <summary>Whether the caller has permission for a request for records. Never writes to the audit log.</summary>
    public bool HasPermission(Caller? caller, bool isWrite, ReadOnlySpan<byte> prefix) =>
        caller is not null && (IsTrustedProcess(caller) || (caller.User?.May(isWrite, prefix) == true && IsCurrent(caller)));

    /// <summary>Authorizes a request for records. Returns null if it is allowed.</summary>
    /// <param name="caller">The sender; null is refused.</param>
    /// <param name="isWrite">Whether the request changes records.</param>
    /// <param name="prefix">The key, or the common prefix of all keys of the request.</param>
    /// <param name="what">The request, for the audit log.</param>
    public AuthRefusal? Check(Caller? caller, bool isWrite, ReadOnlySpan<byte> prefix, string what)
    {
        if (HasPermission(caller, isWrite, prefix))
        {
            return null;
        }

        var permission = isWrite ? "write" : "read";
        var permissions = caller?.User?.Permissions ?? [];
        var key = Encoding.UTF8.GetString(prefix[..Math.Min(prefix.Length, ShownKeyBytes)]) + (prefix.Length > ShownKeyBytes ? "…" : "");
        var keysText = prefix.IsEmpty ? "all keys" : $"\"{JavaScriptEncoder.UnsafeRelaxedJsonEscaping.Encode(key)}\"";
        return Refuse(
            caller, what, prefix.ToArray(),
            $"needs the {permission} permission for {keysText}; the user's permissions are: "
            + $"{(permissions.Length == 0 ? "none" : string.Join(", ", permissions))}");
    }

    /// <summary>
    /// Authorizes a request that names no key but needs access to some keys, such as a script. Returns null if it is allowed.
    /// </summary>
    /// <param name="caller">The sender; null is refused.</param>
    /// <param name="what">The request, for the audit log.</param>
    public AuthRefusal? CheckAnyKey(Caller? caller, string what)
    {
        var permissions = caller?.User?.Permissions ?? [];
        var mayReadSomeKeys = HasPermission(caller, isWrite: false, prefix: [])
            || permissions.Any(permission => HasPermission(caller, isWrite: false, permission.PrefixBytes.Span));
        return mayReadSomeKeys ? null : Refuse(caller, what, key: null, "needs the read or write permission for some keys");
    }

    /// <summary>
    /// Narrows a listing to the prefixes that the caller may read or write. They are sorted, and none is a prefix of another. If there is
    /// nothing to narrow or nothing is left, returns the given prefix, which <c>Check</c> then allows or refuses.
    /// </summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> PrefixesFor(Caller caller, bool isWrite, ReadOnlyMemory<byte> prefix)
    {
        ArgumentNullException.ThrowIfNull(caller);
        var narrow = new List<ReadOnlyMemory<byte>>();
        if (Mode == AuthMode.On && caller.User is { } user && !user.May(isWrite, prefix.Span))
        {
            var allowed = user.Permissions.Select(static permission => permission.PrefixBytes)
                .Where(granted => granted.Span.StartsWith(prefix.Span) && user.May(isWrite, granted.Span)).ToList();
            allowed.Sort(static (a, b) => a.Span.SequenceCompareTo(b.Span));
            foreach (var candidate in allowed)
            {
                // In sorted order, a prefix that covers the candidate can only be the last one that was added.
                if (narrow.Count == 0 || !candidate.Span.StartsWith(narrow[^1].Span))
                {
                    narrow.Add(candidate);
                }
            }
        }

        return narrow.Count > 0 ? narrow : [prefix];
    }

    /// <summary>Audits a request that exceeds a restriction of its user. Returns whether it is refused: in mode log it is not.</summary>
    public bool RefusesBeyondLimit(Caller caller, string what, byte[]? channel) =>
        Refuse(caller, what, channel, $"has only the permissions {string.Join(", ", caller?.User?.Permissions ?? [])}") is not null;

    /// <summary>Records a change of the cluster or its users in the audit log.</summary>
    /// <param name="caller">Who made the change.</param>
    /// <param name="what">What was requested.</param>
    /// <param name="status">The HTTP status of the response.</param>
    public void Note(Caller? caller, string what, int status) =>
        audit.Write(caller?.ToString(), caller?.From, what, null, status is >= 200 and < 300 ? "done" : "failed", $"status {status}");

    /// <summary>
    /// Records in the audit log that the deletion of many records begins. The entry comes first, so that it exists even if the deletion is
    /// interrupted. Each delete is checked for its permission later.
    /// </summary>
    /// <param name="caller">Who deletes the records.</param>
    /// <param name="what">What was requested.</param>
    /// <param name="prefix">What the keys of the records begin with.</param>
    public void NoteDeletion(Caller? caller, string what, ReadOnlySpan<byte> prefix) =>
        audit.Write(caller?.ToString(), caller?.From, what, prefix.ToArray(), "begun");

    /// <summary>Records in the audit log a request that was refused before it reached the authorizer.</summary>
    /// <param name="who">The identity in the certificate.</param>
    /// <param name="from">The client's address; null if unknown.</param>
    /// <param name="what">What was requested.</param>
    /// <param name="reason">Why it was refused.</param>
    public void NoteRefusal(string who, IPAddress? from, string what, string reason) =>
        audit.Refuse(who, from, what, null, "refused", reason);

    private string SilentNodesHint => access.Silent is { Count: > 0 } silent
        ? $" It has no answer from {string.Join(", ", silent)}: start the nodes that are down."
        : "";

    /// <summary>
    /// Whether the caller is a trusted node or router. Until the list of revoked certificates is known, only this process's own certificate
    /// is trusted: operators need access while the cluster is in trouble, and whoever has that key could run this process anyway.
    /// </summary>
    private static bool IsTrustedProcess(Caller caller) => caller.IsProcess && (caller.Rules.State.IsKnown || caller.Security.IsOwn);

    /// <summary>Whether the permissions that apply to this caller are known and were confirmed recently enough.</summary>
    private bool IsCurrent(Caller caller) =>
        caller.Rules.State.IsKnown && (options.MaxAge is not { } maxAge || access.AgeMs <= maxAge.TotalMilliseconds);

    /// <summary>Chooses the kind and the text of a refusal. <paramref name="reason"/> applies only to an authenticated caller.</summary>
    private AuthRefusal RefusalFor(Caller? caller, string reason)
    {
        var hasCredentials = caller is { Token: not null } or { Identity: not null };
        var areRulesUnknown = hasCredentials && caller is { Rules.State.IsKnown: false };
        if (areRulesUnknown || (caller?.User is not null && !IsCurrent(caller)))
        {
            var cause = caller switch
            {
                { IsProcess: true } => $"This process has not learned yet which certificates are revoked.{SilentNodesHint}",
                _ when areRulesUnknown => $"This process has not received the users and permissions yet.{SilentNodesHint}",
                _ => $"For more than {options.MaxAge?.TotalSeconds:0.###} s no majority has confirmed this process's permissions.",
            };
            return new AuthRefusal(
                AuthCode.Unknown,
                cause + " Nothing was done. To investigate, or to recover a lost majority, authenticate with a node's certificate "
                    + "at that node: --cert DIR/node.crt, from its --certs.");
        }

        return caller?.Identity is null
            ? new AuthRefusal(AuthCode.Unauthenticated, caller?.Problem ?? "Authenticate with a token or a client certificate.")
            : new AuthRefusal(AuthCode.Forbidden, $"{caller} {reason}.");
    }

    /// <summary>Audits a refusal. Returns it in mode on, or with <paramref name="isAlwaysEnforced"/>; otherwise returns null.</summary>
    private AuthRefusal? Refuse(Caller? caller, string what, byte[]? key, string reason, bool isAlwaysEnforced = false)
    {
        var refusal = RefusalFor(caller, reason);
        var isRefused = options.Mode == AuthMode.On || isAlwaysEnforced;
        audit.Refuse(caller?.ToString(), caller?.From, what, key, isRefused ? "refused" : "would be refused", refusal.Detail);
        return isRefused ? refusal : null;
    }
}
