using System.Net;

namespace Flotilla.Contracts.Security;

/// <summary>
/// What a process shows to others, and whom it trusts: certificates and a token, from files. Replaced files count from the next
/// connection or request. Thread-safe.
/// </summary>
public sealed class Credentials
{
    /// <summary>The files in the folder of a node or router.</summary>
    internal const string AuthorityFile = "ca.crt";
    internal const string NodeFile = "node.crt";
    internal const string NodeKeyFile = "node.key";

    private const int PollIntervalMs = 1000;

    private readonly Lock _gate = new();
    private readonly string? _authorities;
    private readonly string? _certificate;
    private readonly string? _key;
    private readonly TokenSource? _token;
    private CertificateFiles _files;
    private CertificateFile? _trusted;
    private CertificateSet _set;
    private long _checkedAt;
    private string? _mismatch;
    private volatile string? _problem;

    private Credentials(string? authorities, string? certificate, string? key, TokenSource? token)
    {
        (_authorities, _certificate, _key) = (authorities, certificate, key);
        _files = CertificateFiles.Read(authorities, certificate, key);
        _set = CertificateSet.Of(_files);
        _trusted = _files.Authorities;
        _token = token;
    }

    /// <summary>
    /// This process also speaks with others that have no TLS yet (<c>--tls both</c>): it accepts plain connections, and makes one where
    /// nobody answers with TLS. That protects from listeners only, not from somebody who changes the traffic.
    /// </summary>
    public bool AlsoPlain { get; private init; }

    /// <summary>Called once for each new reason why replaced files can't be used. The earlier ones then stay in use.</summary>
    public Action<string>? Complain { get; set; }

    /// <summary>Called for each TLS connection that a listener refuses or ends: who, from where, what, and why.</summary>
    internal Action<Identity?, IPAddress?, string, string>? Refused { get; set; }

    /// <summary>
    /// Why a trusted certificate is refused all the same, by whom it names and when it was made; null if it is not. Asked again for each
    /// request, since certificates are revoked while connections are open.
    /// </summary>
    public Func<Identity, DateTimeOffset, string?>? Revocations { get; set; }

    /// <summary>Why the present files can't be used, with the remedy; null if they are in use.</summary>
    public string? Problem => _problem;

    /// <summary>The token; null without one. A replaced file counts after a second at most.</summary>
    public string? Token => _token?.Read(Complain);

    /// <summary>
    /// There is a token but no TLS. <see cref="TlsDial"/> then connects only to this machine, since others could read the token on its
    /// way.
    /// </summary>
    internal bool IsPlain { get; private init; }

    /// <summary>When the certificate in use expires; null without one.</summary>
    public DateTimeOffset? Expires => Volatile.Read(ref _set).Expires;

    /// <summary>The certificates of a second ago at most. Costs nothing, so that each request can ask.</summary>
    internal CertificateSet Recent =>
        Environment.TickCount64 - Volatile.Read(ref _checkedAt) < PollIntervalMs ? Volatile.Read(ref _set) : Set;

    /// <summary>The present certificates. Never throws: while the files can't be used, the earlier ones stay.</summary>
    internal CertificateSet Set
    {
        get
        {
            Volatile.Write(ref _checkedAt, Environment.TickCount64);
            lock (_gate)
            {
                Refresh();
                return _set;
            }
        }
    }

    /// <summary>The credentials of a client.</summary>
    /// <param name="authorities">
    /// A PEM file with the CAs of the cluster (<c>ca.crt</c>); null for the CAs that this machine trusts.
    /// </param>
    /// <param name="certificate">A PEM file with the client's certificate; null for none. Its key is in the same file, or in the
    /// one beside it that ends in <c>.key</c>.</param>
    /// <param name="token">A file with a token; null for none.</param>
    /// <exception cref="CredentialsException">A file can't be used.</exception>
    public static Credentials FromFiles(string? authorities, string? certificate = null, string? token = null)
    {
        var key = certificate is null ? null : Path.ChangeExtension(certificate, ".key");
        return new Credentials(authorities, certificate, File.Exists(key) ? key : null, token is null ? null : TokenSource.OfFile(token));
    }

    /// <summary>The same certificates, with a token that is in no file.</summary>
    /// <param name="token">Returns the token quickly. It is called now, and then by one request a second at most. If it throws later,
    /// the earlier token stays in use.</param>
    /// <exception cref="CredentialsException">The function throws, or returns no token.</exception>
    public Credentials WithToken(Func<string> token)
    {
        ArgumentNullException.ThrowIfNull(token);
        return new Credentials(_authorities, _certificate, _key, TokenSource.Of(token));
    }

    /// <summary>A token for connections without TLS. See <see cref="IsPlain"/>.</summary>
    /// <exception cref="CredentialsException">The file can't be used.</exception>
    internal static Credentials FromToken(string token) => new(null, null, null, TokenSource.OfFile(token)) { IsPlain = true };

    /// <summary>The same with a token. A token is sent only with TLS, or to this machine.</summary>
    /// <param name="credentials">The certificates; null for none.</param>
    /// <param name="token">A file with a token.</param>
    /// <exception cref="CredentialsException">A file can't be used.</exception>
    internal static Credentials WithToken(Credentials? credentials, string token) =>
        credentials is null ? FromToken(token)
            : new(credentials._authorities, credentials._certificate, credentials._key, TokenSource.OfFile(token));

    /// <summary>The credentials of a node or router: <c>ca.crt</c>, <c>node.crt</c> and <c>node.key</c> in a folder.</summary>
    /// <param name="folder">The folder.</param>
    /// <param name="alsoPlain">See <see cref="AlsoPlain"/>.</param>
    /// <exception cref="CredentialsException">A file is missing or can't be used.</exception>
    public static Credentials FromFolder(string folder, bool alsoPlain) =>
        new(Path.Combine(folder, AuthorityFile), Path.Combine(folder, NodeFile), Path.Combine(folder, NodeKeyFile), token: null)
        {
            AlsoPlain = alsoPlain,
        };

    /// <summary>Nodes and routers keep their names.</summary>
    private static string? OtherName(CertificateSet before, CertificateSet next) =>
        before.Identity is { Kind: not IdentityKind.User } own && next.Identity != own
            ? $"it names {next.Identity?.ToString() ?? "nobody"}, and this is {own}"
            : null;

    private void Refresh()
    {
        string? problem;
        try
        {
            // The content is compared, not the time: Kubernetes replaces a folder behind a link, and copies may keep the time.
            var files = CertificateFiles.Read(_authorities, _certificate, _key);
            if (files != _files || _mismatch is not null)
            {
                _files = files;
                _mismatch = Use(files);
            }

            problem = _mismatch;
        }
        catch (Exception e)
        {
            problem = e.Message;
        }

        if (problem is not null && problem != _problem)
        {
            Complain?.Invoke(problem);
        }

        _problem = problem;
    }

    /// <summary>
    /// Returns why the files can't be used, such as a new certificate whose key is not written yet; else null. Whoever deploys them may
    /// also mix up machines, or bring a new CA's certificates before its <c>ca.crt</c>. Others would refuse this process then, so it keeps
    /// its earlier certificate, if that is still good. A CA that has gone is never trusted longer.
    /// </summary>
    private string? Use(CertificateFiles files)
    {
        try
        {
            var next = CertificateSet.Of(files);
            string? problem = null;
            if ((OtherName(_set, next) ?? next.OwnRefusal()) is { } flaw
                && new CertificateSet(next.Authorities, _set.Own) is var earlier && earlier.OwnRefusal() is null)
            {
                (next, problem) = (earlier, $"{files.Certificate?.Path} can't be used: {flaw}");
                if (files.Authorities == _trusted)
                {
                    return problem;
                }
            }

            _trusted = files.Authorities;
            _set.Supersede();
            Volatile.Write(ref _set, next);
            return problem;
        }
        catch (Exception e)
        {
            return e.Message;
        }
    }
}
