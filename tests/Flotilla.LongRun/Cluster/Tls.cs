using System.Net.Security;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.LongRun.Cluster;

/// <summary>TLS for the clients that do not use a library for Flotilla or Redis.</summary>
internal static class Tls
{
    /// <summary>Trusts only the CA in this file.</summary>
    public static SslClientAuthenticationOptions Trusting(string authority) => new()
    {
        CertificateChainPolicy = new X509ChainPolicy
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            CustomTrustStore = { X509CertificateLoader.LoadCertificateFromFile(authority) },
            RevocationMode = X509RevocationMode.NoCheck,
        },
    };

    /// <summary>A client that authenticates with a certificate.</summary>
    /// <param name="authority">The file of the cluster's CA.</param>
    /// <param name="user">The files of a user's certificate and key, without their endings.</param>
    /// <param name="timeout">The timeout of each request.</param>
    public static HttpClient NewHttpClient(string authority, string user, TimeSpan timeout)
    {
        var options = Trusting(authority);
        options.ClientCertificates = [X509Certificate2.CreateFromPemFile($"{user}.crt", $"{user}.key")];
        return new HttpClient(new SocketsHttpHandler { SslOptions = options }) { Timeout = timeout };
    }
}
