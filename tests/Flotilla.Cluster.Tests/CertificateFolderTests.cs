using System.Runtime.Versioning;
using System.Text.Json;
using Flotilla.Cluster.Tests.Harness;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Cluster.Tests;

/// <summary>
/// The folder of certificates can't be read for a while. Nodes and routers keep the certificates that they have, and say so. Root may read
/// every file, so the processes run without that capability.
/// </summary>
[UnsupportedOSPlatform("windows")]
[Slow]
public sealed class CertificateFolderTests
{
    private const UnixFileMode Readable = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;
    private static readonly string[] WhileTlsIsTurnedOn = ["--tls", "both", "--auth", "off", "--insecure"];

    [Fact]
    public async Task While_nobody_can_read_the_certificates_clients_write_and_each_process_says_what_to_do()
    {
        using var certificates = new TestCertificates();
        string[] folders = [certificates.Node("node:n1", "127.0.0.1"), certificates.Node("router:r1", "127.0.0.1")];
        await using var cluster = new TestCluster(1, WhileTlsIsTurnedOn);
        cluster.Nodes[0].Under = Under(folders[0]);
        await cluster.StartAsync();
        var router = await cluster.StartRouterAsync(Under(folders[1]), WhileTlsIsTurnedOn);
        HostPort[] all = [.. cluster.Endpoints, router.Http];
        await using var load = new KeyedLoad(cluster.Options, cluster.Options with { Endpoints = [router.Http], DirectRouting = false });
        await load.EachKeyIsWrittenAsync();

        Array.ForEach(folders, static folder => File.SetUnixFileMode(folder, UnixFileMode.None));
        await WarnAsync(all, folders, expected: true);
        await load.EachKeyIsWrittenAsync();

        Array.ForEach(folders, static folder => File.SetUnixFileMode(folder, Readable));
        await WarnAsync(all, folders, expected: false);
        await load.EachKeyIsWrittenAsync();
        await load.FinishAsync();
    }

    private static string[] Under(string folder) => Environment.IsPrivilegedProcess
        ? ["setpriv", "--bounding-set=-dac_override,-dac_read_search", "env", $"FLOTILLA_CERTS={folder}"]
        : ["env", $"FLOTILLA_CERTS={folder}"];

    /// <summary>Waits until each process warns about its folder, or no longer does.</summary>
    private static async Task WarnAsync(IReadOnlyList<HostPort> processes, string[] folders, bool expected)
    {
        using var http = new HttpClient();
        foreach (var (process, folder) in processes.Zip(folders))
        {
            IReadOnlyList<string>? warnings = null;
            await Eventually.IsTrueAsync(
                async () =>
                {
                    var status = await http.GetStringAsync(new Uri($"http://{process}/status"));
                    warnings = JsonSerializer.Deserialize(status, DocumentsJson.Default.StatusDocument)!.Warnings;
                    return warnings!.Any(warning => warning.Contains($"{folder}/", StringComparison.Ordinal)
                        && warning.Contains("chown", StringComparison.Ordinal)) == expected;
                },
                () => $"{process} warns about {folder} ({expected}): {string.Join('\n', warnings ?? [])}");
        }
    }
}
