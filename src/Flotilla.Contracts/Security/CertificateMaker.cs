using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.Contracts.Security;

/// <summary>A certificate with its private key, both in PEM format. Both end with a line break, so that files can be joined.</summary>
internal sealed record KeyedCertificate(string Certificate, string Key);

/// <summary>Makes a CA and the certificates that it signs. The keys are on the curve P-256.</summary>
internal static class CertificateMaker
{
    // The OIDs of the extended key usages serverAuth and clientAuth.
    private const string ServerUse = "1.3.6.1.5.5.7.3.1";
    private const string ClientUse = "1.3.6.1.5.5.7.3.2";

    // Certificates are valid from a little earlier, since clocks differ.
    private static readonly TimeSpan ClockDifference = TimeSpan.FromHours(1);

    /// <summary>Makes a CA.</summary>
    /// <param name="name">Its name, for people.</param>
    /// <param name="days">The days until it expires.</param>
    public static KeyedCertificate Authority(string name, int days)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = RequestOf(name, key);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(
            certificateAuthority: true, hasPathLengthConstraint: true, pathLengthConstraint: 0, critical: true));
        request.CertificateExtensions.Add(
            new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, critical: true));
        var now = DateTimeOffset.UtcNow;
        using var certificate = request.CreateSelfSigned(now - ClockDifference, now.AddDays(days));
        return new KeyedCertificate(certificate.ExportCertificatePem() + "\n", key.ExportPkcs8PrivateKeyPem() + "\n");
    }

    /// <summary>Finds the certificate of a key; of several, the one that is valid longest. Null if there is none.</summary>
    /// <param name="certificates">Certificates in PEM format.</param>
    /// <param name="key">The key.</param>
    public static KeyedCertificate? Owner(string certificates, string key)
    {
        var found = new X509Certificate2Collection();
        found.ImportFromPem(certificates);
        return found.OrderByDescending(static candidate => candidate.NotAfter)
            .Select(candidate => new KeyedCertificate(candidate.ExportCertificatePem() + "\n", key))
            .FirstOrDefault(IsPair);
    }

    /// <summary>Makes a certificate that a CA signs.</summary>
    /// <param name="authority">The CA.</param>
    /// <param name="identity">The user, node or router that the certificate identifies.</param>
    /// <param name="hosts">The names and IP addresses at which clients reach it; none for a user.</param>
    /// <param name="days">The days until it expires, at most until the CA does.</param>
    public static KeyedCertificate Signed(KeyedCertificate authority, Identity identity, IEnumerable<string> hosts, int days)
    {
        using var issuer = X509Certificate2.CreateFromPem(authority.Certificate, authority.Key);
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = RequestOf(identity.Name, key);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(
            certificateAuthority: false, hasPathLengthConstraint: false, pathLengthConstraint: 0, critical: true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true));
        var uses = new OidCollection { new Oid(ClientUse) };
        if (identity.Kind != IdentityKind.User)
        {
            uses.Add(new Oid(ServerUse));
        }

        request.CertificateExtensions.Add(new X509EnhancedKeyUsageExtension(uses, critical: false));
        request.CertificateExtensions.Add(
            X509AuthorityKeyIdentifierExtension.CreateFromCertificate(issuer, includeKeyIdentifier: true, includeIssuerAndSerial: false));
        request.CertificateExtensions.Add(AlternativeNames(identity, hosts));
        var now = DateTimeOffset.UtcNow;
        request.CertificateExtensions.Add(DateOfMaking.Extension(now));

        // The certificate's validity must lie within that of its CA.
        var notBefore = Later(now - ClockDifference, new DateTimeOffset(issuer.NotBefore));
        var notAfter = Earlier(now.AddDays(days), new DateTimeOffset(issuer.NotAfter));

        using var ellipticKey = issuer.GetECDsaPrivateKey();
        using var rsaKey = issuer.GetRSAPrivateKey();
        var signer = SignerOf(ellipticKey, rsaKey);
        var serialNumber = RandomNumberGenerator.GetBytes(16);
        using var certificate = request.Create(issuer.SubjectName, signer, notBefore, notAfter, serialNumber);
        return new KeyedCertificate(certificate.ExportCertificatePem() + "\n", key.ExportPkcs8PrivateKeyPem() + "\n");
    }

    private static DateTimeOffset Earlier(DateTimeOffset first, DateTimeOffset second) => first < second ? first : second;

    private static DateTimeOffset Later(DateTimeOffset first, DateTimeOffset second) => first > second ? first : second;

    private static X509Extension AlternativeNames(Identity identity, IEnumerable<string> hosts)
    {
        var names = new SubjectAlternativeNameBuilder();
        names.AddUri(new Uri(identity.ToString()));
        foreach (var host in hosts)
        {
            if (IPAddress.TryParse(host, out var address))
            {
                names.AddIpAddress(address);
            }
            else
            {
                names.AddDnsName(host);
            }
        }

        return names.Build();
    }

    // A CA that an operator has supplied may have either kind of key. The other argument is null.
    private static X509SignatureGenerator SignerOf(ECDsa? ellipticKey, RSA? rsaKey)
    {
        if (ellipticKey is not null)
        {
            return X509SignatureGenerator.CreateForECDsa(ellipticKey);
        }

        return rsaKey is not null
            ? X509SignatureGenerator.CreateForRSA(rsaKey, RSASignaturePadding.Pkcs1)
            : throw new CryptographicException("only keys of the kinds EC and RSA can sign");
    }

    // Whether the private key belongs to the certificate.
    private static bool IsPair(KeyedCertificate candidate)
    {
        try
        {
            using var pair = X509Certificate2.CreateFromPem(candidate.Certificate, candidate.Key);
            return true;
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException)
        {
            return false;
        }
    }

    private static CertificateRequest RequestOf(string name, ECDsa key)
    {
        var subject = new X500DistinguishedNameBuilder();
        subject.AddCommonName(name);
        var request = new CertificateRequest(subject.Build(), key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));
        return request;
    }
}
