using System.Globalization;
using Flotilla.Contracts;

namespace Flotilla.Cli.Dev;

/// <summary>What <c>flotilla dev</c> prints when its cluster is ready: the address of each process, and some commands to try.</summary>
/// <param name="output">Standard output.</param>
/// <param name="plan">The nodes, followed by the router.</param>
/// <param name="security">The certificates; null for a cluster without TLS.</param>
/// <param name="redis">The Redis ports that the nodes got.</param>
internal sealed class DevWelcome(TextWriter output, IReadOnlyList<DevProcess> plan, DevSecurity? security, DevRedis redis)
{
    /// <summary>Commands try a router on this port by default, so it needs no <c>--endpoint</c>.</summary>
    private const int DefaultRouterPort = 3000;

    private string Scheme => security is null ? "http" : "https";

    /// <summary>Prints the whole text, and flushes the output.</summary>
    public void Print(DevCluster cluster, string dataDir, TimeSpan startupTime)
    {
        output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"Flotilla is ready after {startupTime.TotalSeconds:0.0} s."));
        output.WriteLine();
        foreach (var process in plan)
        {
            var redisPorts = DescribeRedisPorts(process);
            var zone = process.Zone is null ? "" : $"   zone {process.Zone}";
            output.WriteLine($"  {process.Name,-8} {Scheme}://{process.Http}{redisPorts}{zone}   pid {cluster.PidOf(process)}");
        }

        output.WriteLine();
        output.WriteLine($"Open the web console in a browser: {Scheme}://{plan[0].Http}");
        output.WriteLine();
        output.WriteLine("Try, in another terminal:");
        PrintCommandsToTry();
        output.WriteLine();
        output.WriteLine($"Data and logs: {dataDir}. Ctrl-C stops everything and keeps the data.");
        output.Flush();
    }

    private string DescribeRedisPorts(DevProcess process)
    {
        var redisScheme = security is null ? "redis" : "rediss";
        return (redis.SingleOf(process) is { } standalone ? $"   {redisScheme}://{standalone}" : "")
            + (redis.ClusterOf(process) is { } cluster ? $"   cluster {cluster.Port}" : "")
            + (redis.SentinelOf(process) is { } sentinel ? $"   sentinel {sentinel.Port}" : "");
    }

    private void PrintCommandsToTry()
    {
        var router = plan[^1].Http;
        var endpoint = router.Port == DefaultRouterPort ? "" : $" --endpoint {Scheme}://{router}";

        // curl and redis-cli have the same flags for certificates. The flotilla commands get theirs from environment variables.
        var certificateFlags = "";
        if (security is not null)
        {
            var ca = ShellLine.Word(security.Authority);
            var certificate = ShellLine.Word(security.Certificate);
            var key = ShellLine.Word(Path.ChangeExtension(security.Certificate, ".key"));
            certificateFlags = $" --cacert {ca} --cert {certificate} --key {key}";
            output.WriteLine(OperatingSystem.IsWindows()
                ? $"  Set-Item env:FLOTILLA_CA {ca}; Set-Item env:FLOTILLA_CERT {certificate}"
                : $"  export FLOTILLA_CA={ca} FLOTILLA_CERT={certificate}");
        }

        // There are no curl examples on Windows, because each of its shells quotes JSON differently.
        if (!OperatingSystem.IsWindows())
        {
            output.WriteLine($"  curl{certificateFlags} -X PUT {Scheme}://{router}/kv/hello -d '{{\"value\":\"world\"}}'");
            output.WriteLine($"  curl{certificateFlags} {Scheme}://{router}/kv/hello");
        }

        output.WriteLine($"  {ShellLine.Program} put hello world{endpoint}");
        output.WriteLine($"  {ShellLine.Program} get hello{endpoint}");
        if (redis.SingleOf(plan[0]) is { Port: var redisPort })
        {
            var tls = security is null ? "" : $" --tls{certificateFlags}";
            output.WriteLine($"  redis-cli -p {redisPort}{tls} get hello");
        }

        output.WriteLine($"  {ShellLine.Program} status{endpoint}");
        output.WriteLine($"  {ShellLine.Program} bench{endpoint}");
        if (security is not null)
        {
            output.WriteLine($"  {ShellLine.Program} user set ann read=hello{endpoint}");
            output.WriteLine($"  {ShellLine.Program} user token ann --out ann.token{endpoint}");
            var withoutCertificate = OperatingSystem.IsWindows() ? "Remove-Item env:FLOTILLA_CERT;" : "env -u FLOTILLA_CERT";
            output.WriteLine($"  {withoutCertificate} {ShellLine.Program} put hello again --token-file ann.token{endpoint}   # refused");
        }
    }
}
