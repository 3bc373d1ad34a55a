using Flotilla.Cli.Flags;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Node.Access;

namespace Flotilla.Cli.Commands;

/// <summary>The settings of a node or router for TLS, users and permissions (docs/operate/security.md).</summary>
/// <param name="Credentials">The certificate that it presents and the CAs that it trusts; null for no TLS.</param>
/// <param name="AuthOptions">How it checks permissions.</param>
/// <param name="AuditLog">The audit log's file; null for the default.</param>
internal sealed record SecurityFlags(Credentials? Credentials, AuthOptions AuthOptions, string? AuditLog)
{
    private static readonly Flag<string> Certificates = new(
        "--certs", "DIR", "Folder with ca.crt, node.crt and node.key, as created by flotilla cert. Enables TLS and --auth",
        Readers.SomeText);

    private static readonly Flag<string> Tls = new(
        "--tls", "off|both|only",
        "Whether connections must use TLS (only), or may also be unencrypted (both). "
            + "Use both while you enable TLS in a running cluster [default: only, if --certs is set]",
        Readers.OneOf("off", "both", "only"));

    private static readonly Flag<string> Auth = new(
        "--auth", "off|log|on",
        "Enforce the permissions of users (on), or only log what would be denied (log) [default: on, if --certs is set]",
        Readers.OneOf("off", "log", "on"));

    private static readonly Flag<TimeSpan?> MaxAge = new(
        "--rights-max-age", "TIME|off",
        "Reject all users if this process has been unable to confirm their permissions with a majority for this long",
        Readers.OrOff(Readers.Time(TimeSpan.FromSeconds(2), TimeSpan.FromDays(1))),
        "off");

    private static readonly Flag<string> AuditFile = new(
        "--audit-log", "FILE",
        "File that records cluster changes and denied requests [default: audit.log in the data directory; a router writes to its own log]",
        Readers.SomeText);

    /// <summary>The flags of every process of a cluster.</summary>
    public static IReadOnlyList<Flag> All { get; } = [Certificates, Tls, Auth, MaxAge, AuditFile];

    /// <summary>Whether both TLS and access control are enforced.</summary>
    public bool Protects => Credentials is { AlsoPlain: false } && AuthOptions.Mode == AuthMode.On;

    /// <summary>Reads the flags.</summary>
    /// <exception cref="UsageException">They contradict each other, or a file can't be used.</exception>
    public static SecurityFlags Read(Invocation invocation)
    {
        var folder = invocation.TryGet(Certificates, out var given) ? given : null;
        var defaultTls = folder is null ? "off" : "only";
        var tls = invocation.TryGet(Tls, out var givenTls) ? givenTls : defaultTls;
        if (folder is null && tls != "off")
        {
            throw new UsageException($"--tls {tls} needs --certs DIR: flotilla cert makes the certificates");
        }

        var defaultAuth = tls == "only" ? "on" : "off";
        var auth = invocation.TryGet(Auth, out var givenAuth) ? givenAuth : defaultAuth;
        try
        {
            return new SecurityFlags(
                tls == "off" ? null : Credentials.FromFolder(folder!, alsoPlain: tls == "both"),
                new AuthOptions(
                    auth switch { "on" => AuthMode.On, "log" => AuthMode.Log, _ => AuthMode.Off }, invocation.Get(MaxAge)),
                invocation.TryGet(AuditFile, out var file) ? file : null);
        }
        catch (CredentialsException e)
        {
            throw new UsageException(e.Message);
        }
    }

    /// <summary>
    /// Refuses settings with which nobody could ever authenticate, and warns about those that work only in part or not at all.
    /// </summary>
    /// <param name="invocation">The command's invocation.</param>
    /// <param name="node">The node's name; null for a router.</param>
    /// <param name="beginsCluster">The process bootstraps a new cluster, which has no tokens yet.</param>
    /// <exception cref="UsageException">Nobody could ever authenticate.</exception>
    public void CheckUse(Invocation invocation, string? node, bool beginsCluster)
    {
        const string Remedy = "Start with --certs DIR and TLS (flotilla cert makes the certificates), or with --auth off";
        if (Credentials is null && AuthOptions.Mode == AuthMode.On && beginsCluster)
        {
            throw new UsageException(
                $"--auth on needs certificates: the only user of a new cluster authenticates with one, "
                    + $"so nobody would have access. {Remedy}");
        }

        if (Credentials is null && AuthOptions.Mode != AuthMode.Off)
        {
            invocation.Warn(
                $"without certificates, users can authenticate only from this machine, with tokens that the cluster has already. {Remedy}");
        }

        if (AuthOptions.Mode == AuthMode.Off)
        {
            invocation.WarnOfUnused(AuthOptions.MaxAge is null ? [AuditFile] : [AuditFile, MaxAge], "--auth log or --auth on");
        }

        WarnOfWrongCertificate(invocation, node);
    }

    /// <summary>Warns if other nodes would refuse this process's certificate. <paramref name="node"/> is null for a router.</summary>
    private void WarnOfWrongCertificate(Invocation invocation, string? node)
    {
        // A router may use the certificate of any node or router. A node needs a certificate for its own name.
        if (Credentials?.Set is not { Identity: var subject })
        {
            return;
        }

        var isUsable = node is null ? subject is { Kind: not IdentityKind.User } : subject == new Identity(IdentityKind.Node, node);
        if (!isUsable)
        {
            invocation.Warn(
                $"the certificate in --certs names {subject?.ToString() ?? "nobody"}, so nodes with TLS refuse this process. Make one with "
                    + (node is null ? "flotilla cert router NAME HOST" : ShellLine.Of("flotilla cert node", node) + " HOST"));
        }
    }

    /// <summary>Refuses an address that other machines can reach, unless these settings protect it or the operator allows it.</summary>
    public void CheckReach(Invocation invocation, params (string Flag, HostPort Address)[] listeners)
    {
        if (!Protects)
        {
            NodeFlags.CheckReach(invocation, listeners);
        }
    }
}
