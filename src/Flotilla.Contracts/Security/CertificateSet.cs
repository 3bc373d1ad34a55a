using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.Contracts.Security;

/// <summary>An immutable snapshot of a process's certificate and trusted CAs. Replacing the files leads to a new set.</summary>
/// <param name="Authorities">The CAs that may sign a peer's certificate; null for the CAs that the operating system trusts.</param>
/// <param name="Own">This process's own certificate, with its key and chain; null if it has none.</param>
internal sealed record CertificateSet(X509Certificate2Collection? Authorities, SslStreamCertificateContext? Own)
{
    private readonly TaskCompletionSource _superseded = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Completes when other files have replaced these.</summary>
    public Task Superseded => _superseded.Task;

    /// <summary>The thumbprint of this process's certificate; null without one.</summary>
    public string? Thumbprint { get; } = Own?.TargetCertificate.Thumbprint;

    /// <summary>The identity in this process's certificate; null if there is none.</summary>
    public Identity? Identity { get; } = Own is null ? null : Security.Identity.Of(Own.TargetCertificate);

    /// <summary>When this process's certificate expires; null without one.</summary>
    public DateTimeOffset? Expires => Own?.TargetCertificate.NotAfter;

    /// <summary>When the last of the CAs expires; null for those of this machine.</summary>
    public DateTimeOffset? AuthorityExpires => Authorities?.Max(static ca => (DateTimeOffset?)new DateTimeOffset(ca.NotAfter));

    /// <summary>How to check the other side's certificate; null for the rules of this machine.</summary>
    public X509ChainPolicy? Policy()
    {
        if (Authorities is null)
        {
            return null;
        }

        var policy = new X509ChainPolicy
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            RevocationMode = X509RevocationMode.NoCheck,
            DisableCertificateDownloads = true, // A stranger's certificate could name any address.
        };
        policy.CustomTrustStore.AddRange(Authorities);
        return policy;
    }

    /// <summary>Why peers with the same CAs would refuse this process's certificate; null if they would not.</summary>
    public string? OwnRefusal()
    {
        if (Authorities is null || Own?.TargetCertificate is not { } own || StillTrusts(own.RawData))
        {
            return null;
        }

        return RefusalOf(own, chain: null);
    }

    /// <summary>Signals that newer files have replaced these certificates.</summary>
    public void Supersede() => _superseded.TrySetResult();

    /// <summary>Whether this set trusts a certificate. Used to check an open connection again after the CAs have changed.</summary>
    /// <param name="certificate">The certificate, in DER format.</param>
    public bool StillTrusts(byte[] certificate)
    {
        using var shown = X509CertificateLoader.LoadCertificate(certificate);
        using var chain = new X509Chain();
        chain.ChainPolicy = Policy() ?? new X509ChainPolicy { RevocationMode = X509RevocationMode.NoCheck };

        // The peer sent its intermediate CAs in the handshake, and they were not kept. All processes of a cluster have the same
        // intermediate CAs, so use this process's own.
        if (Own is { } own)
        {
            chain.ChainPolicy.ExtraStore.AddRange(own.IntermediateCertificates.ToArray());
        }

        return chain.Build(shown);
    }

    /// <summary>Why a certificate is not trusted, to follow "it is refused: ".</summary>
    /// <param name="certificate">The certificate of the other side.</param>
    /// <param name="chain">The result of its validation, if there is one.</param>
    public string RefusalOf(X509Certificate2 certificate, X509Chain? chain) => certificate switch
    {
        _ when certificate.NotAfter < DateTime.Now => $"it expired on {certificate.NotAfter:yyyy-MM-dd HH:mm}",
        _ when certificate.NotBefore > DateTime.Now => $"it is valid from {certificate.NotBefore:yyyy-MM-dd HH:mm} on; check both clocks",
        _ when Authorities is null => "this machine does not know the CA that signed it; specify the cluster's CA file, ca.crt",
        _ => "it is not from the CA that is trusted here"
            + (chain?.ChainStatus is [var status, ..] ? $" ({status.StatusInformation.TrimEnd('.', ' ')})" : ""),
    };

    /// <summary>Parses the files.</summary>
    /// <exception cref="CredentialsException">A file is not what it should be, or the certificate and the key are no pair.</exception>
    public static CertificateSet Of(CertificateFiles files)
    {
        var trusted = files.Authorities is { } authorities ? Parse(authorities, ParsePem) : null;
        if (files.Certificate is not { } certificate)
        {
            return new CertificateSet(trusted, null);
        }

        var chain = Parse(certificate, ParsePem);
        var keyFile = files.Key ?? certificate;
        var own = Parse(keyFile, text => MakeKeyUsableForTls(WithKey(chain[0], text)));
        chain.RemoveAt(0); // The first certificate of the file is this process's own. The rest are intermediate CAs.

        // Naming the trusted CAs in the handshake makes browsers and keychains offer only certificates of these CAs.
        var announcedAuthorities = trusted is null || OperatingSystem.IsWindows()
            ? null
            : SslCertificateTrust.CreateForX509Collection(trusted, sendTrustInHandshake: true);
        return new CertificateSet(trusted, SslStreamCertificateContext.Create(own, chain, offline: true, announcedAuthorities));
    }

    private static X509Certificate2Collection ParsePem(string pem)
    {
        var found = new X509Certificate2Collection();
        found.ImportFromPem(pem);
        return found.Count > 0 ? found : throw new CryptographicException("it has no certificate in PEM format");
    }

    // The TLS of Windows runs in another process, which can't use a key in this one's memory. An import gives the key to the system.
    private static X509Certificate2 MakeKeyUsableForTls(X509Certificate2 certificate)
    {
        if (!OperatingSystem.IsWindows())
        {
            return certificate;
        }

        using (certificate)
        {
            return X509CertificateLoader.LoadPkcs12(certificate.Export(X509ContentType.Pkcs12), password: null);
        }
    }

    private static X509Certificate2 WithKey(X509Certificate2 certificate, string key)
    {
        try
        {
            return certificate.GetECDsaPublicKey() is not null
                ? CopyWith(key, ECDsa.Create(), certificate.CopyWithPrivateKey)
                : CopyWith(key, RSA.Create(), certificate.CopyWithPrivateKey);
        }
        catch (ArgumentException e)
        {
            throw new CryptographicException($"it is not the private key of the certificate ({e.Message})", e);
        }
    }

    private static X509Certificate2 CopyWith<T>(string pem, T key, Func<T, X509Certificate2> copy)
        where T : AsymmetricAlgorithm
    {
        using (key)
        {
            key.ImportFromPem(pem);
            return copy(key);
        }
    }

    private static T Parse<T>(CertificateFile file, Func<string, T> parse)
    {
        try
        {
            return parse(file.Text);
        }
        catch (CryptographicException e)
        {
            throw new CredentialsException($"{file.Path} can't be used: {e.Message}", e);
        }
    }
}
