using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.Contracts.Security;

/// <summary>A certificate with its private key, both in PEM format. Each ends its line, so that files can be joined.</summary>
internal sealed record KeyedCertificate(string Certificate, string Key);

/// <summary>Makes a CA and the certificates that it signs. The keys are on the curve P-256.</summary>
internal static class CertificateMaker
{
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
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, true, 0, critical: true));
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
        return found.OrderByDescending(static one => one.NotAfter)
            .Select(one => new KeyedCertificate(one.ExportCertificatePem() + "\n", key))
            .FirstOrDefault(IsPair);
    }

    /// <summary>Makes a certificate that a CA signs.</summary>
    /// <param name="authority">The CA.</param>
    /// <param name="identity">Whom it names.</param>
    /// <param name="hosts">The names and IP addresses at which clients reach it; none for a user.</param>
    /// <param name="days">The days until it expires, at most until the CA does.</param>
    public static KeyedCertificate Signed(KeyedCertificate authority, Identity identity, IEnumerable<string> hosts, int days)
    {
        using var issuer = X509Certificate2.CreateFromPem(authority.Certificate, authority.Key);
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = RequestOf(identity.Name, key);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(false, false, 0, critical: true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true));
        var uses = new OidCollection { new Oid(ClientUse) };
        if (identity.Kind != IdentityKind.User)
        {
            uses.Add(new Oid(ServerUse));
        }

        request.CertificateExtensions.Add(new X509EnhancedKeyUsageExtension(uses, critical: false));
        request.CertificateExtensions.Add(X509AuthorityKeyIdentifierExtension.CreateFromCertificate(issuer, true, false));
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

        request.CertificateExtensions.Add(names.Build());
        var now = DateTimeOffset.UtcNow;
        request.CertificateExtensions.Add(DateOfMaking.Extension(now));

        // The certificate's validity must lie within that of its CA.
        var end = now.AddDays(days);
        var lastEnd = new DateTimeOffset(issuer.NotAfter);
        end = end < lastEnd ? end : lastEnd;
        var begin = now - ClockDifference;
        var firstBegin = new DateTimeOffset(issuer.NotBefore);
        using var elliptic = issuer.GetECDsaPrivateKey();
        using var rsa = issuer.GetRSAPrivateKey();
        var signature = elliptic is not null ? X509SignatureGenerator.CreateForECDsa(elliptic)
            : rsa is not null ? X509SignatureGenerator.CreateForRSA(rsa, RSASignaturePadding.Pkcs1)
            : throw new CryptographicException("only keys of the kinds EC and RSA can sign");
        using var certificate = request.Create(
            issuer.SubjectName, signature, begin > firstBegin ? begin : firstBegin, end, RandomNumberGenerator.GetBytes(16));
        return new KeyedCertificate(certificate.ExportCertificatePem() + "\n", key.ExportPkcs8PrivateKeyPem() + "\n");
    }

    private static bool IsPair(KeyedCertificate made)
    {
        try
        {
            using var pair = X509Certificate2.CreateFromPem(made.Certificate, made.Key);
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
