using System.Diagnostics;
using System.Runtime.Versioning;
using System.Security.Cryptography.X509Certificates;
using Flotilla.Cli.Certificates;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts;
using Flotilla.Contracts.Protos;
using Flotilla.Contracts.Security;
using Flotilla.Wire.Rpc;

namespace Flotilla.Cli.Tests.Commands;

/// <summary>The command <c>cert</c>, and the flags with which other commands use what it makes.</summary>
[UnsupportedOSPlatform("windows")]
public sealed class Certificates
{
    private const UnixFileMode Owner = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    private readonly string _folder = Path.Combine(Terminal.TempDir(), "certs");

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_cluster_and_its_users_trust_what_the_command_makes()
    {
        Needs.Linux();
        var made = await MakeAsync("ca");
        Assert.Contains("Next, for each node: flotilla cert node NAME HOST…", made, StringComparison.Ordinal);
        made = await MakeAsync("node n1 localhost 127.0.0.1");
        Assert.Contains($"{_folder}/n1 holds ca.crt, node.crt and node.key", made, StringComparison.Ordinal);
        var flags = $"--ca {ShellLine.Word($"{_folder}/ca.crt")} --cert {ShellLine.Word($"{_folder}/ann.crt")}";
        Assert.Contains(flags, await MakeAsync("user ann"), StringComparison.Ordinal);
        Assert.Equal(["ann.crt", "ann.key", "ca.crt", "ca.key", "n1/ca.crt", "n1/node.crt", "n1/node.key"], Files());
        Assert.All(Files().Where(static file => file.EndsWith(".key", StringComparison.Ordinal)), file =>
            Assert.Equal(Owner, File.GetUnixFileMode(Path.Combine(_folder, file))));

        await using var server = await NodeProxy.StartAsync(tls: Credentials.FromFolder(Path.Combine(_folder, "n1"), alsoPlain: false));
        Env env = new() { ["FLOTILLA_CA"] = Path.Combine(_folder, "ca.crt"), ["FLOTILLA_CERT"] = Path.Combine(_folder, "ann.crt") };
        var put = await Terminal.RunAsync(["put", "k", "v", "--endpoint", $"https://{server.Address}"], env.With(server.Clock));
        Assert.Equal((0, ""), (put.Exit, put.Err));
        Assert.Equal("user:ann", Assert.Single(server.Requests).Security!.Identity.ToString());
    }

    [Fact]
    public async Task The_same_command_again_replaces_a_certificate_but_never_the_CA()
    {
        await MakeAsync("ca");
        await MakeAsync("router r1 kv.example.com");
        var before = await File.ReadAllTextAsync(Path.Combine(_folder, "r1", "node.crt"), Cancel);
        var authority = await File.ReadAllTextAsync(Path.Combine(_folder, "ca.key"), Cancel);
        await MakeAsync("router r1 kv.example.com --days 7");
        Assert.NotEqual(before, await File.ReadAllTextAsync(Path.Combine(_folder, "r1", "node.crt"), Cancel));
        var end = Credentials.FromFolder(Path.Combine(_folder, "r1"), alsoPlain: false).Set.Expires!.Value;
        Assert.InRange(end, DateTimeOffset.Now.AddDays(6), DateTimeOffset.Now.AddDays(8));
        var again = await Terminal.RunAsync("cert", "ca", "--certs", _folder);
        Assert.Equal((1, ""), (again.Exit, again.Out));
        Assert.Contains("exists already, and nothing was changed", again.Err, StringComparison.Ordinal);
        Assert.Equal(authority, await File.ReadAllTextAsync(Path.Combine(_folder, "ca.key"), Cancel));
        Assert.Equal(["ca.crt", "ca.key", "r1/ca.crt", "r1/node.crt", "r1/node.key"], Files());
    }

    [Theory]
    [InlineData(2, "ca, node, router or user is needed", "server n1")]
    [InlineData(2, "flotilla cert node NAME HOST…", "node n1")]
    [InlineData(2, "leave out http:// and the port", "node n1 kv1:8001")]
    [InlineData(2, "'..' can't be a name", "node .. kv1")]
    [InlineData(2, "'a/b' can't be a name", "user a/b")]
    [InlineData(2, "that is the file of the CA", "user ca")]
    [InlineData(1, "make one with `flotilla cert ca`", "user ann")]
    public async Task What_can_not_be_made_is_said(int exit, string said, string words)
    {
        var result = await Terminal.RunAsync(["cert", .. words.Split(' '), "--certs", _folder]);
        Assert.Equal((exit, ""), (result.Exit, result.Out));
        Assert.Contains(said, result.Err, StringComparison.Ordinal);
        Assert.False(Directory.Exists(_folder));
    }

    [Fact]
    public async Task A_CA_that_has_expired_signs_no_more()
    {
        new CertificateFolder(_folder).Begin(days: 0);
        var result = await Terminal.RunAsync("cert", "user", "ann", "--certs", _folder);
        Assert.Equal(1, result.Exit);
        Assert.Contains("expired on", result.Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task While_a_CA_is_replaced_its_key_signs_and_both_are_trusted(bool isFirst)
    {
        await MakeAsync("ca");
        var file = Path.Combine(_folder, "ca.crt");
        var own = await File.ReadAllTextAsync(file, Cancel);
        var other = CertificateMaker.Authority("Other", days: 9).Certificate;
        var both = isFirst ? own + other : other + own;
        await File.WriteAllTextAsync(file, both, Cancel);
        await MakeAsync("node n1 127.0.0.1");
        await MakeAsync("user ann");
        Assert.Equal(both, await File.ReadAllTextAsync(Path.Combine(_folder, "n1", "ca.crt"), Cancel));
        await File.WriteAllTextAsync(file, own, Cancel);
        var trusted = Credentials.FromFiles(file).Set;
        foreach (var made in new[] { "n1/node.crt", "ann.crt" })
        {
            using var certificate = X509Certificate2.CreateFromPem(await File.ReadAllTextAsync(Path.Combine(_folder, made), Cancel));
            Assert.True(trusted.StillTrusts(certificate.RawData), made);
        }

        await File.WriteAllTextAsync(file, other, Cancel);
        var result = await Terminal.RunAsync("cert", "user", "bob", "--certs", _folder);
        Assert.Equal(1, result.Exit);
        Assert.Contains("the key belongs to none of the certificates", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Openssl_finds_them_good_too()
    {
        Needs.Program("openssl", "openssl");
        await MakeAsync("ca");
        await MakeAsync("node n1 kv1.example.com 10.0.0.1");
        await MakeAsync("user ann");
        foreach (var check in new[]
        {
            "-purpose sslserver -verify_hostname kv1.example.com n1/node.crt", "-purpose sslserver -verify_ip 10.0.0.1 n1/node.crt",
            "-purpose sslclient n1/node.crt", "-purpose sslclient ann.crt",
        })
        {
            var start = new ProcessStartInfo("openssl", ["verify", "-x509_strict", "-CAfile", "ca.crt", .. check.Split(' ')])
            {
                WorkingDirectory = _folder,
                RedirectStandardOutput = true,
                RedirectStandardError = true,
                UseShellExecute = false,
            };
            var run = await Process.RunAndCaptureTextAsync(start, Cancel);
            Assert.Equal($"{check.Split(' ')[^1]}: OK\n", run.StandardOutput + run.StandardError);
        }
    }

    [Fact]
    public async Task A_token_is_not_sent_to_another_machine_without_TLS()
    {
        await using var server = await NodeProxy.StartAsync();
        var token = Path.Combine(Terminal.TempDir(), "ann.token");
        await File.WriteAllTextAsync(token, "ann.secret", Cancel);
        var here = await Terminal.RunAsync(["put", "k", "v", "--token-file", token], server.Env);
        Assert.Equal((0, "Bearer ann.secret"), (here.Exit, Assert.Single(server.Requests).Headers.Authorization.ToString()));

        // This address leads to the same server, but is none of the loopback ones.
        var there = await Terminal.RunAsync("put", "k", "v", "--endpoint", $"0.0.0.0:{server.Address.Port}", "--token-file", token);
        Assert.Equal((2, 1), (there.Exit, server.Requests.Count));
        Assert.Contains("others could read the token", there.Err, StringComparison.Ordinal);
        server.Script = seen => seen.Target.Contains("forward=true", StringComparison.Ordinal)
            ? null
            : new Twist.Refuse(409, "not_leader", $"0.0.0.0:{server.Address.Port}");
        var forwarded = await Terminal.RunAsync(["put", "k", "v", "--token-file", token], server.Env);
        Assert.Equal((0, 4), (forwarded.Exit, server.Requests.Count));
        Assert.All(server.Requests, seen => Assert.Equal(server.Address.ToString(), seen.Headers.Host));
    }

    [Theory]
    [InlineData("either https:// or http://", "--endpoint", "https://127.0.0.1:1,http://127.0.0.1:2")]
    [InlineData("no-such-file can't be used", "--ca", "no-such-file")]
    [InlineData("no-such-file can't be used", "--cert", "no-such-file")]
    [InlineData("The token can't be read", "--token-file", "no-such-file")]
    public async Task Files_and_addresses_that_can_not_be_used_are_usage_errors(string said, string flag, string value)
    {
        Env env = new() { ["FLOTILLA_ENDPOINT"] = $"{Loopback.Closed}" };
        var result = await Terminal.RunAsync(["get", "k", flag, value], env);
        Assert.Equal((2, ""), (result.Exit, result.Out));
        Assert.Contains(said, result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Calls_by_gRPC_name_their_sender_too()
    {
        await MakeAsync("ca");
        await MakeAsync("node n1 127.0.0.1");
        await MakeAsync("user ann");
        var token = Path.Combine(Terminal.TempDir(), "ann.token");
        await File.WriteAllTextAsync(token, "ann.secret", Cancel);
        var sender = "";
        var services = new RpcServices().Unary<PutRequest, PutResponse>("/flotilla.v1.KV/Put", PutRequest.Parser, (_, call) =>
        {
            sender = $"{call.Security.Identity} {call.Header("authorization")}";
            return new(new PutResponse());
        });
        var credentials = Credentials.FromFolder(Path.Combine(_folder, "n1"), alsoPlain: false);
        await using var listener = await RpcListener.StartAsync(
            new("127.0.0.1", 0), services, credentials: credentials, cancellation: Cancel);
        var set = await Terminal.RunAsync(
            "kvclient", "--command=set", "--server", $"127.0.0.1:{listener.Port}", "--token-file", token,
            "--ca", Path.Combine(_folder, "ca.crt"), "--cert", Path.Combine(_folder, "ann.crt"));
        Assert.Equal((0, "", "user:ann Bearer ann.secret"), (set.Exit, set.Err, sender));
    }

    private async Task<string> MakeAsync(string words)
    {
        var result = await Terminal.RunAsync(["cert", .. words.Split(' '), "--certs", _folder]);
        Assert.Equal((0, ""), (result.Exit, result.Err));
        return result.Out;
    }

    private string[] Files() =>
    [
        .. Directory.GetFiles(_folder, "*", SearchOption.AllDirectories)
            .Select(file => Path.GetRelativePath(_folder, file)).Order(StringComparer.Ordinal),
    ];
}
