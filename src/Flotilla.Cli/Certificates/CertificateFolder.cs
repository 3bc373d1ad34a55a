using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Flotilla.Cli.Output;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Disk;

namespace Flotilla.Cli.Certificates;

/// <summary>
/// A folder with a CA and the certificates that it has signed: <c>ca.crt</c>, <c>ca.key</c>, a folder for each node and router, and
/// two files for each user. While the CA is being replaced, <c>ca.crt</c> holds the certificates of several CAs. All of them are trusted,
/// but only the CA whose key is in <c>ca.key</c> signs.
/// </summary>
/// <param name="path">The folder; created with the CA.</param>
internal sealed class CertificateFolder(string path)
{
    /// <summary>The CA's private key.</summary>
    public string AuthorityKey { get; } = Path.Combine(path, "ca.key");

    /// <summary>The certificate of each CA that is trusted.</summary>
    public string AuthorityFile { get; } = Path.Combine(path, Credentials.AuthorityFile);

    // TLS checks certificates by this machine's clock, whichever clock the command has.
    private static DateTimeOffset Now => TimeProvider.System.GetUtcNow();

    /// <summary>Makes the CA. Returns when it expires.</summary>
    /// <exception cref="IOException">There is a CA, or the files can't be written.</exception>
    public DateTime Begin(int days)
    {
        if (Array.Find([AuthorityFile, AuthorityKey], File.Exists) is { } found)
        {
            throw new IOException(
                $"{found} exists already, and nothing was changed. A new CA would make all certificates of this one useless; "
                + "to have a second one, name another folder with --certs");
        }

        FileSync.CreateDirectory(path);
        var authority = CertificateMaker.Authority($"Flotilla CA of {Now:yyyy-MM-dd}", days);
        using var key = new WholeFile(AuthorityKey, isSecret: true);
        using var certificate = new WholeFile(AuthorityFile, isSecret: false);
        WholeFile.SaveTogether(replaces: false, (key, authority.Key), (certificate, authority.Certificate));
        return ExpiryOf(authority);
    }

    /// <summary>
    /// Writes the folder of a node or router, or replaces its certificate. A running process reads the files when they change, so each
    /// one is replaced as a whole, and the certificate last: until then the process keeps the old pair.
    /// </summary>
    /// <returns>The folder, and when the certificate expires.</returns>
    /// <exception cref="IOException">There is no CA, it can't sign, or the files can't be written.</exception>
    public (string Folder, DateTime End) AddProcess(Identity identity, IEnumerable<string> hosts, int days)
    {
        var issued = Sign(identity, hosts, days);
        var folder = Path.Combine(path, identity.Name);
        FileSync.CreateDirectory(folder);
        using var trusted = new WholeFile(Path.Combine(folder, Credentials.AuthorityFile), isSecret: false);
        using var key = new WholeFile(Path.Combine(folder, Credentials.NodeKeyFile), isSecret: true);
        using var certificate = new WholeFile(Path.Combine(folder, Credentials.NodeFile), isSecret: false);
        var authorities = File.ReadAllText(AuthorityFile);
        WholeFile.SaveTogether(replaces: true, (trusted, authorities), (key, issued.Key), (certificate, issued.Certificate));
        return (folder, ExpiryOf(issued));
    }

    /// <summary>Writes the certificate and the key of a user, or replaces them.</summary>
    /// <returns>The certificate's file, and when it expires.</returns>
    /// <exception cref="IOException">There is no CA, it can't sign, or the files can't be written.</exception>
    public (string File, DateTime End) AddUser(string name, int days)
    {
        var issued = Sign(new Identity(IdentityKind.User, name), [], days);
        var file = Path.Combine(path, name + ".crt");
        using var key = new WholeFile(Path.Combine(path, name + ".key"), isSecret: true);
        using var certificate = new WholeFile(file, isSecret: false);
        WholeFile.SaveTogether(replaces: true, (key, issued.Key), (certificate, issued.Certificate));
        return (file, ExpiryOf(issued));
    }

    private static DateTime ExpiryOf(KeyedCertificate issued)
    {
        using var certificate = X509Certificate2.CreateFromPem(issued.Certificate);
        return certificate.NotAfter;
    }

    private KeyedCertificate ReadAuthority()
    {
        try
        {
            return new KeyedCertificate(File.ReadAllText(AuthorityFile), File.ReadAllText(AuthorityKey));
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            throw new IOException(
                File.Exists(AuthorityFile)
                    ? $"there is no {AuthorityKey}: certificates can be made only where the key of the CA is"
                    : $"there is no CA in {path}: make one with `flotilla cert ca`, or name its folder with --certs",
                e);
        }
    }

    private KeyedCertificate Sign(Identity identity, IEnumerable<string> hosts, int days)
    {
        var (certificates, key) = ReadAuthority();
        try
        {
            var authority = CertificateMaker.Owner(certificates, key)
                ?? throw new CryptographicException("the key belongs to none of the certificates");
            var expiry = ExpiryOf(authority);
            return expiry > Now.LocalDateTime
                ? CertificateMaker.Signed(authority, identity, hosts, days)
                : throw new IOException(
                    $"the CA in {path} expired on {expiry:yyyy-MM-dd}: make a new one in another folder, "
                    + "with `flotilla cert ca --certs DIR`, and then new certificates for all nodes, routers and users");
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException)
        {
            throw new IOException($"{AuthorityFile} and {AuthorityKey} can't sign: {e.Message}", e);
        }
    }
}
