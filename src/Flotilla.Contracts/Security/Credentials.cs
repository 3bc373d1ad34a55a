using System.Net;

namespace Flotilla.Contracts.Security;

/// <summary>
/// The certificates and the token with which a process authenticates, and the CAs that it trusts. When a file is replaced, the new content
/// is used from the next connection or request, without a restart. Thread-safe.
/// </summary>
public sealed class Credentials
{
    /// <summary>The files in the folder of a node or router.</summary>
    internal const string AuthorityFile = "ca.crt";
    internal const string NodeFile = "node.crt";
    internal const string NodeKeyFile = "node.key";

    private const int PollIntervalMs = 1000;

    private readonly Lock _gate = new();
    private readonly string? _authoritiesPath;
    private readonly string? _certificatePath;
    private readonly string? _keyPath;
    private readonly TokenSource? _token;
    private CertificateFiles _lastReadFiles;
    private CertificateFile? _authoritiesInUse;
    private CertificateSet _set;
    private long _checkedAt;
    private string? _problemOfLastReadFiles;
    private volatile string? _problem;

    private Credentials(string? authorities, string? certificate, string? key, TokenSource? token)
    {
        _authoritiesPath = authorities;
        _certificatePath = certificate;
        _keyPath = key;
        _lastReadFiles = CertificateFiles.Read(authorities, certificate, key);
        _set = CertificateSet.Of(_lastReadFiles);
        _authoritiesInUse = _lastReadFiles.Authorities;
        _token = token;
    }

    /// <summary>
    /// Gets whether this process also communicates without TLS (<c>--tls both</c>). If true, it accepts plain connections, and falls back
    /// to one if the peer does not support TLS. This protects against passive eavesdropping, but not against an attacker who can modify
    /// traffic.
    /// </summary>
    public bool AlsoPlain { get; private init; }

    /// <summary>
    /// Gets or sets a callback that is told why replaced files cannot be used, once for each new reason. The previous certificates and
    /// token stay in use.
    /// </summary>
    public Action<string>? Complain { get; set; }

    /// <summary>Called for each TLS connection that a listener refuses or ends: who, from where, what, and why.</summary>
    internal Action<Identity?, IPAddress?, string, string>? Refused { get; set; }

    /// <summary>
    /// Gets or sets a callback that checks whether a trusted certificate has been revoked. It receives the certificate's identity and issue
    /// time, and returns the reason for rejecting it, or null to accept it. It is called for every request, because a certificate can be
    /// revoked while a connection is open.
    /// </summary>
    public Func<Identity, DateTimeOffset, string?>? Revocations { get; set; }

    /// <summary>Gets the reason why the current files cannot be used, and how to fix it; null if they are in use.</summary>
    public string? Problem => _problem;

    /// <summary>Gets the current token; null if there is none. A replaced token file takes effect within a second.</summary>
    public string? Token => _token?.Read(Complain);

    /// <summary>
    /// Whether there is a token but no TLS. <see cref="TlsDial"/> then connects only to this machine, because others could read the token
    /// in transit.
    /// </summary>
    internal bool IsPlain { get; private init; }

    /// <summary>Gets the expiry time of the certificate in use; null if there is no certificate.</summary>
    public DateTimeOffset? Expires => Volatile.Read(ref _set).Expires;

    /// <summary>Like <see cref="Set"/>, but reads the files at most once a second, so it is cheap enough for each request.</summary>
    internal CertificateSet Recent =>
        Environment.TickCount64 - Volatile.Read(ref _checkedAt) < PollIntervalMs ? Volatile.Read(ref _set) : Set;

    /// <summary>Reads the files, and returns the certificates. Never throws: if the files are unusable, the earlier set stays.</summary>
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

    /// <summary>Loads the credentials of a client from files.</summary>
    /// <param name="authorities">
    /// A PEM file with the CAs of the cluster (<c>ca.crt</c>); null for the CAs that this machine trusts.
    /// </param>
    /// <param name="certificate">A PEM file with the client's certificate; null for none. The private key must be in the same file, or in
    /// the file next to it that has the extension <c>.key</c>.</param>
    /// <param name="token">A file with a token; null for none.</param>
    /// <exception cref="CredentialsException">A file is missing, unreadable or invalid.</exception>
    public static Credentials FromFiles(string? authorities, string? certificate = null, string? token = null)
    {
        var key = certificate is null ? null : Path.ChangeExtension(certificate, ".key");
        return new Credentials(authorities, certificate, File.Exists(key) ? key : null, token is null ? null : TokenSource.OfFile(token));
    }

    /// <summary>Returns credentials with the same certificates, and a token that comes from a callback instead of a file.</summary>
    /// <param name="token">Returns the current token, and must return quickly. It is called immediately, and then at most once a second. If
    /// a later call throws, the previous token stays in use.</param>
    /// <exception cref="CredentialsException">The function throws, or returns no token.</exception>
    public Credentials WithToken(Func<string> token)
    {
        ArgumentNullException.ThrowIfNull(token);
        return new Credentials(_authoritiesPath, _certificatePath, _keyPath, TokenSource.Of(token));
    }

    /// <summary>A token for connections without TLS. See <see cref="IsPlain"/>.</summary>
    /// <exception cref="CredentialsException">The file can't be used.</exception>
    internal static Credentials FromToken(string token) => new(null, null, null, TokenSource.OfFile(token)) { IsPlain = true };

    /// <summary>Adds a token file to the credentials. A token is sent only over TLS, or to this machine.</summary>
    /// <param name="credentials">The certificates; null for none.</param>
    /// <param name="token">A file with a token.</param>
    /// <exception cref="CredentialsException">A file can't be used.</exception>
    internal static Credentials WithToken(Credentials? credentials, string token)
    {
        if (credentials is null)
        {
            return FromToken(token);
        }

        return new(credentials._authoritiesPath, credentials._certificatePath, credentials._keyPath, TokenSource.OfFile(token));
    }

    /// <summary>
    /// Loads the credentials of a node or router from a directory that contains <c>ca.crt</c>, <c>node.crt</c> and <c>node.key</c>.
    /// </summary>
    /// <param name="folder">The path of the directory.</param>
    /// <param name="alsoPlain">True to also allow connections without TLS. See <see cref="AlsoPlain"/>.</param>
    /// <exception cref="CredentialsException">A file is missing or can't be used.</exception>
    public static Credentials FromFolder(string folder, bool alsoPlain) =>
        new(Path.Combine(folder, AuthorityFile), Path.Combine(folder, NodeFile), Path.Combine(folder, NodeKeyFile), token: null)
        {
            AlsoPlain = alsoPlain,
        };

    /// <summary>Describes the problem if a new certificate would change the identity of a node or router; otherwise null.</summary>
    private static string? IdentityChange(CertificateSet before, CertificateSet next) =>
        before.Identity is { Kind: not IdentityKind.User } own && next.Identity != own
            ? $"it names {next.Identity?.ToString() ?? "nobody"}, and this is {own}"
            : null;

    private void Refresh()
    {
        string? problem;
        try
        {
            // Compare contents, not modification times: Kubernetes replaces a folder behind a link, and a copy may keep its old time.
            // Files that had a problem are tried again even if unchanged, since a certificate may have become valid meanwhile.
            var files = CertificateFiles.Read(_authoritiesPath, _certificatePath, _keyPath);
            if (files != _lastReadFiles || _problemOfLastReadFiles is not null)
            {
                _lastReadFiles = files;
                _problemOfLastReadFiles = SwitchTo(files);
            }

            problem = _problemOfLastReadFiles;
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
    /// Switches to new files. Returns why they can't be used, such as a new certificate whose key is not written yet; else null.
    /// <para>Peers may be about to refuse the new certificate: it may be meant for another machine, or come from a new CA that is not yet
    /// in <c>ca.crt</c>. This process then keeps its earlier certificate, if that is still valid. The list of trusted CAs is replaced even
    /// in that case, so that a CA that was removed is not trusted any longer.</para>
    /// </summary>
    private string? SwitchTo(CertificateFiles files)
    {
        try
        {
            var next = CertificateSet.Of(files);
            string? problem = null;
            var flaw = IdentityChange(_set, next) ?? next.OwnRefusal();
            if (flaw is not null && TryWithEarlierCertificate(next) is { } fallback)
            {
                next = fallback;
                problem = $"{files.Certificate?.Path} can't be used: {flaw}";
                if (files.Authorities == _authoritiesInUse)
                {
                    return problem; // The CAs are unchanged too, so there is nothing to replace.
                }
            }

            _authoritiesInUse = files.Authorities;
            _set.Supersede();
            Volatile.Write(ref _set, next);
            return problem;
        }
        catch (Exception e)
        {
            return e.Message;
        }
    }

    /// <summary>Combines the new CAs with the certificate in use. Returns null if these CAs would refuse that certificate.</summary>
    private CertificateSet? TryWithEarlierCertificate(CertificateSet next)
    {
        var combined = new CertificateSet(next.Authorities, _set.Own);
        return combined.OwnRefusal() is null ? combined : null;
    }
}
