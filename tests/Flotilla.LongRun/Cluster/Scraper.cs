using System.Globalization;
using System.Net.Security;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.LongRun.Cluster;

/// <summary>Reads the metrics of a node's memory, as Prometheus would.</summary>
/// <param name="authority">The file of the cluster's CA.</param>
/// <param name="user">The files of a user's certificate and key, without their endings.</param>
internal sealed class Scraper(string authority, string user) : IDisposable
{
    private readonly HttpClient _http = new(new SocketsHttpHandler { SslOptions = TlsOf(authority, user) })
    {
        Timeout = TimeSpan.FromSeconds(3),
    };

    public void Dispose() => _http.Dispose();

    /// <summary>The bytes by their names with labels; none if the node is frozen.</summary>
    public async Task<Dictionary<string, long?>> ReadAsync(Node node)
    {
        try
        {
            var text = await _http.GetStringAsync(new Uri($"https://{node.Http}/metrics"));
            return text.Split('\n').Where(static line => line.StartsWith("flotilla_memory_", StringComparison.Ordinal))
                .Select(static line => line.Split(' '))
                .ToDictionary(
                    static line => line[0],
                    static line => (long?)long.Parse(line[1], CultureInfo.InvariantCulture),
                    StringComparer.Ordinal);
        }
        catch (Exception e) when (e is TaskCanceledException or HttpRequestException)
        {
            return [];
        }
    }

    private static SslClientAuthenticationOptions TlsOf(string authority, string user) => new()
    {
        ClientCertificates = [X509Certificate2.CreateFromPemFile($"{user}.crt", $"{user}.key")],
        CertificateChainPolicy = new X509ChainPolicy
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            CustomTrustStore = { X509CertificateLoader.LoadCertificateFromFile(authority) },
            RevocationMode = X509RevocationMode.NoCheck,
        },
    };
}
