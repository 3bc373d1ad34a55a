using Flotilla.Contracts.Security;

namespace Flotilla.Testing;

/// <summary>A new CA, and a temporary folder with the certificates that it signs.</summary>
public sealed class TestCertificates : IDisposable
{
    private readonly KeyedCertificate _authority = CertificateMaker.Authority("Test", days: 2);
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("flotilla-tls-");

    /// <summary>The CA's file.</summary>
    public string AuthorityFile => Path.Combine(_folder.FullName, "ca.crt");

    /// <summary>Writes the folder of a node or router, or replaces its certificate.</summary>
    /// <param name="identity">Such as <c>node:n1</c>.</param>
    /// <param name="hosts">Its names and addresses.</param>
    /// <returns>The folder.</returns>
    public string Node(string identity, params string[] hosts)
    {
        var folder = Directory.CreateDirectory(Path.Combine(_folder.FullName, identity.Replace(':', '-'))).FullName;
        File.WriteAllText(Path.Combine(folder, "ca.crt"), _authority.Certificate);
        Write(folder, "node", identity, hosts);
        return folder;
    }

    /// <summary>Writes the certificate and the key of a user.</summary>
    /// <returns>The certificate's file.</returns>
    public string User(string name, int days = 1) => Write(_folder.FullName, name, "user:" + name, [], days);

    /// <summary>Credentials of a node.</summary>
    public Credentials NodeCredentials(string identity = "node:n1", bool alsoPlain = false) =>
        Credentials.FromFolder(Node(identity, "localhost", "127.0.0.1"), alsoPlain);

    /// <summary>Credentials of a client: with a user's certificate, or without any.</summary>
    public Credentials Client(string? user = null)
    {
        File.WriteAllText(AuthorityFile, _authority.Certificate);
        return Credentials.FromFiles(AuthorityFile, user is null ? null : User(user));
    }

    /// <inheritdoc/>
    public void Dispose() => _folder.Delete(recursive: true);

    private string Write(string folder, string name, string identity, IEnumerable<string> hosts, int days = 1)
    {
        if (!Identity.TryParse(identity, out var parsed))
        {
            throw new ArgumentException($"{identity} names nobody", nameof(identity));
        }

        var made = CertificateMaker.Signed(_authority, parsed, hosts, days);
        var (certificate, key) = (Path.Combine(folder, name + ".crt"), Path.Combine(folder, name + ".key"));
        File.WriteAllText(key, made.Key);
        if (!OperatingSystem.IsWindows())
        {
            File.SetUnixFileMode(key, UnixFileMode.UserRead | UnixFileMode.UserWrite);
        }

        File.WriteAllText(certificate, made.Certificate);
        return certificate;
    }
}
