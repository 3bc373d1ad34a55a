using System.Formats.Asn1;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.Contracts.Security;

/// <summary>
/// Reads and writes the time at which a certificate was issued. The start of its validity can't serve for that, because
/// <c>flotilla cert</c> backdates it to allow for clock skew. So the exact time is stored in the extension <c>dateOfCertGen</c> (Common PKI
/// 2.0, part 9).
/// </summary>
internal static class DateOfMaking
{
    private const string Oid = "1.3.36.8.3.1";

    /// <summary>The time of issue. For a certificate without the extension, the start of its validity.</summary>
    public static DateTimeOffset Of(X509Certificate2 certificate) => certificate.Extensions[Oid] is { } extension
        ? new AsnReader(extension.RawData, AsnEncodingRules.DER).ReadGeneralizedTime()
        : new DateTimeOffset(certificate.NotBefore);

    /// <summary>The extension for a new certificate.</summary>
    public static X509Extension Extension(DateTimeOffset now)
    {
        var writer = new AsnWriter(AsnEncodingRules.DER);
        writer.WriteGeneralizedTime(now);
        return new X509Extension(Oid, writer.Encode(), critical: false);
    }
}
