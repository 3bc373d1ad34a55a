using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Flotilla.Cli.FromRedis;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.FromRedis;

/// <summary>How <c>flotilla copy-redis</c> reaches Redis: passwords, TLS and Redis Cluster.</summary>
public sealed class Connecting : CopyTest
{
    [Fact]
    public async Task A_user_who_may_only_read_is_enough_and_no_message_has_the_password()
    {
        await Redis.DoAsync("ACL SETUSER ann on >s3cret/+@ ~* +@read +info +select", "CONFIG SET requirepass s3cret");
        await Redis.DoAsync("SELECT 2", "SET a 1", "HSET b c 2");
        await using var noAuth = await RealRedis.StartAsync("--rename-command", "AUTH", "");
        await File.WriteAllTextAsync(PathOf("password"), "s3cret/+@\n", TestContext.Current.CancellationToken);
        var at = $"127.0.0.1:{Redis.Port}/2";
        List<CliResult> results =
        [
            await CopyAsync(0, $"redis://ann:s3cret%2F+@@{at}"),
            await CopyAsync(0, $"redis://ann@{at}", "--force", "--redis-password-file", PathOf("password")),
            await CopyAsync(0, $"redis://s3cret@{at}", "--force"),
            await CopyAsync(1, $"redis://ann:s3cret@{at}"),
            await CopyAsync(1, $"redis://:s3cret@127.0.0.1:{noAuth.Port}"),
            await CopyAsync(2, "redis://ann:s3cret"),
            await CopyAsync(2, "extra", $"redis://:s3cret@{at}"),
        ];
        Says("needs a password", await CopyAsync(1, $"redis://{at}"));
        Env["FLOTILLA_REDIS_PASSWORD"] = "s3cret";
        results.Add(await CopyAsync(0, $"redis://{at}", "--compare-only"));
        Assert.All(results, static result => Assert.DoesNotContain("s3cret", result.Err + result.Out, StringComparison.Ordinal));

        var url = RedisUrl.Parse("rediss://u%3A:p@[::1]", null);
        Assert.Equal(("rediss://[::1]:6379/0", "u:"), (url.ToString(), Encoding.UTF8.GetString(url.User)));
    }

    [Fact]
    public async Task With_TLS_both_sides_check_certificates()
    {
        using var certificates = new TestCertificates();
        var own = certificates.Node("node:redis", "127.0.0.1");
        var ca = $"{own}/ca.crt";
        await using var redis = await RealRedis.StartAsync(
            "--tls-port", "PORT", "--tls-cert-file", $"{own}/node.crt", "--tls-key-file", $"{own}/node.key", "--tls-ca-cert-file", ca);
        await redis.DoAsync("SET a 1");
        var url = $"rediss://127.0.0.1:{redis.OtherPort}";
        Says("is refused", await CopyAsync(1, url));
        Says("--redis-cert", await CopyAsync(1, url, "--redis-ca", ca));
        await CopyAsync(2, redis.Url, "--redis-ca", ca);
        Assert.Equal(1, ReportOf(await CopyAsync(0, url, "--redis-ca", ca, "--redis-cert", certificates.User("ann"))).Copied);
    }

    [Fact, Slow]
    public async Task All_masters_of_a_Redis_Cluster_are_copied_unless_slots_move()
    {
        await using var one = await RealRedis.StartAsync("--cluster-enabled", "yes", "--cluster-port", "PORT");
        await using var two = await RealRedis.StartAsync("--cluster-enabled", "yes", "--cluster-port", "PORT");
        await one.DoAsync("CLUSTER ADDSLOTSRANGE 0 8191");
        Says("have no master", await CopyAsync(1, one.Url));
        await two.DoAsync("CLUSTER ADDSLOTSRANGE 8192 16383", $"CLUSTER MEET 127.0.0.1 {one.Port} {one.OtherPort}");
        await UntilServingAsync(one, two);
        await one.DoAsync("SET b 1 EX 1000");
        await two.DoAsync("HSET a f 1");
        await FlotillaAsync("put gone 1");
        var report = ReportOf(await CopyAsync(0, two.Url, "--force", "--delete-extra"));
        Assert.Equal((2, 1, 2), (report.Copied, report.Deleted, report.Compared));

        await Task.WhenAll(new[] { one, two }.Select(static one => one.DoAsync("ACL SETUSER ann on >pw ~* +@read +cluster|slots")));
        Assert.Equal(2, ReportOf(await CopyAsync(0, $"redis://ann:pw@127.0.0.1:{two.Port}", "--force")).Copied);

        await one.DoAsync($"CLUSTER SETSLOT 5 MIGRATING {(await two.DoAsync("CLUSTER MYID"))[1..]}");
        Says("are moving", await CopyAsync(1, two.Url, "--compare-only"));
    }

    [Theory, Slow]
    [InlineData("localhost", "localhost", "", 0)]
    [InlineData("127.0.0.1", "127.0.0.1", "", 0)]
    [InlineData("cache.test", "127.0.0.1", "--redis-tls-name cache.test", 0)]
    [InlineData("cache.test", "localhost", "", 1)]
    [InlineData("localhost", "localhost", "--redis-tls-name cache.test", 1)]
    public async Task A_master_that_tells_its_address_may_have_a_certificate_for_the_name_of_the_cluster(
        string certified, string host, string flags, int exit)
    {
        var (certificate, key) = await CertifyAsync(certified);
        await using var redis = await RealRedis.StartAsync(
            "--tls-port", "PORT", "--tls-cert-file", certificate, "--tls-key-file", key, "--tls-auth-clients", "no",
            "--cluster-enabled", "yes", "--cluster-port", "BUS", "--cluster-announce-ip", "127.0.0.1",
            "--cluster-announce-port", "PORT");
        await redis.DoAsync("CLUSTER ADDSLOTSRANGE 0 16383");
        if (exit == 0)
        {
            await UntilServingAsync(redis);
            await redis.DoAsync("SET a 1");
        }

        string[] all = ["--redis-ca", certificate, .. flags.Split(' ', StringSplitOptions.RemoveEmptyEntries)];
        var copy = await CopyAsync(exit, $"rediss://{host}:{redis.OtherPort}", all);
        Says(exit == 0 ? "copied 1 key in" : "it is for other names", copy);
    }

    internal static Task UntilServingAsync(params RealRedis[] servers) => Task.WhenAll(servers.Select(static one => Eventually.IsTrueAsync(
        async () => !(await one.DoAsync("CLUSTER INFO")).Contains("state:fail", StringComparison.Ordinal), "Redis Cluster serves")));

    // Not one of TestCertificates: a certificate of a Flotilla node counts for any name.
    private async Task<(string Certificate, string Key)> CertifyAsync(string host)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var (request, names) = (new CertificateRequest("CN=Redis", key, HashAlgorithmName.SHA256), new SubjectAlternativeNameBuilder());
        if (IPAddress.TryParse(host, out var address))
        {
            names.AddIpAddress(address);
        }
        else
        {
            names.AddDnsName(host);
        }

        request.CertificateExtensions.Add(names.Build());
        request.CertificateExtensions.Add(X509BasicConstraintsExtension.CreateForCertificateAuthority());
        using var certificate = request.CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
        await File.WriteAllTextAsync(PathOf("redis.crt"), certificate.ExportCertificatePem(), TestContext.Current.CancellationToken);
        await File.WriteAllTextAsync(PathOf("redis.key"), key.ExportPkcs8PrivateKeyPem(), TestContext.Current.CancellationToken);
        return (PathOf("redis.crt"), PathOf("redis.key"));
    }
}
