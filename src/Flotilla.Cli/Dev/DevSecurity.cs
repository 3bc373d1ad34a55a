using Flotilla.Cli.Certificates;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;

namespace Flotilla.Cli.Dev;

/// <summary>The certificates of a development cluster with TLS and access control (<c>flotilla dev --secure</c>).</summary>
internal sealed class DevSecurity
{
    private const string Administrator = "admin";
    private const int Days = 365;
    private static readonly string[] Hosts = ["localhost", "127.0.0.1", "::1"];

    private readonly string _folder;
    private readonly CertificateFolder _certificates;

    private DevSecurity(string dataDir)
    {
        _folder = Path.Combine(dataDir, "certs");
        _certificates = new CertificateFolder(_folder);
        if (!File.Exists(_certificates.AuthorityFile))
        {
            _ = _certificates.Begin(Days * 10);
        }

        var (admin, _) = _certificates.AddUser(Administrator, Days);
        Client = Credentials.FromFiles(_certificates.AuthorityFile, admin);
        Certificate = admin;
    }

    /// <summary>The credentials of the administrator, with which this process asks the nodes.</summary>
    public Credentials Client { get; }

    /// <summary>The CA.</summary>
    public string Authority => _certificates.AuthorityFile;

    /// <summary>The administrator's certificate.</summary>
    public string Certificate { get; }

    /// <summary>A token of the administrator, for browsers and joining nodes.</summary>
    public string TokenFile => Path.Combine(_folder, "admin.token");

    /// <summary>Makes the certificates that are missing; null if they are not wanted.</summary>
    /// <exception cref="IOException">They can't be written.</exception>
    public static DevSecurity? Make(bool isWanted, string dataDir) => isWanted ? new DevSecurity(dataDir) : null;

    /// <summary>Gives a process its own certificate.</summary>
    public DevProcess Protect(DevProcess process)
    {
        var isRouter = process.Arguments[0] is "router";
        var identity = new Identity(isRouter ? IdentityKind.Router : IdentityKind.Node, process.Name);
        var (folder, _) = _certificates.AddProcess(identity, Hosts, Days);

        // With the administrator's token, a joining node may receive replicas immediately.
        var joins = process.Arguments.Contains("--join", StringComparer.Ordinal);
        string[] joinFlags = joins ? ["--join-token-file", TokenFile] : [];
        return process with { Arguments = [.. process.Arguments, "--certs", folder, .. joinFlags] };
    }

    /// <summary>Creates the token, unless an earlier start did. Returns null, or the reason for a failure.</summary>
    public async Task<string?> MakeTokenAsync(FlotillaClientOptions options, CancellationToken stop)
    {
        if (File.Exists(TokenFile))
        {
            return null;
        }

        using var client = new FlotillaClient(options);
        var made = await client.AddTokenAsync(Administrator, stop);
        if (made.Document is not { } document)
        {
            return $"no token could be made: {made.Error?.Message}";
        }

        WholeFile.Write(TokenFile, document.Token + "\n", isSecret: true);
        return null;
    }
}
