using System.Globalization;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Text.Json;
using Flotilla.Contracts;
using Flotilla.Contracts.Protos;
using Flotilla.Node.Access;
using Flotilla.Node.Tests.Clusters;
using Flotilla.Server;
using Flotilla.Testing;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Rpc;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Node.Tests;

/// <summary>The audit log has every refusal, at every port. TLS needs real sockets.</summary>
public sealed class AuditTests : IDisposable
{
    private static readonly AuthOptions Checked = new(AuthMode.On, null);

    private readonly TestCertificates _certificates = new();
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("flotilla-audit-");

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    private string AuditFile => Path.Combine(_folder.FullName, "audit.log");

    public void Dispose()
    {
        _certificates.Dispose();
        _folder.Delete(recursive: true);
    }

    [SimulatedTheory, InlineData(true), InlineData(false)]
    public async Task Refusals_beyond_the_limit_are_counted_by_result_although_no_other_follows(bool stops)
    {
        using var log = new AuditLog("audit.log", NullLogger.Instance);
        for (var i = 0; i < 600; i++)
        {
            log.Refuse(null, null, "get", null, i % 3 == 0 ? "refused" : "would be refused", null);
        }

        var lines = SimulatedWorld.Current.Client.Logs["audit.log"];
        Assert.Equal(AuditLog.MostRefusals, lines.Count);
        if (stops)
        {
            log.Dispose();
        }

        await Claim.WithinAsync(stops ? 0 : 1.01, () => (CountOf("refused"), CountOf("would be refused")) == (200, 400), "all are counted");

        int CountOf(string result) => lines.Select(Parse).Where(line => line.Result == result)
            .Sum(static line => line.What == "get" ? 1 : int.Parse(line.What.Split(' ')[0], CultureInfo.InvariantCulture));
    }

    [Fact]
    public async Task A_node_writes_down_what_each_of_its_ports_refuses()
    {
        await using var node = await RealNode.StartAsync(
            _folder, o => o with { Credentials = _certificates.NodeCredentials(), Auth = Checked, AuditLog = AuditFile });
        await RefusesHttpAsync(node.Http);
        await WritesAsync("TLS handshake", () => ShakeHandsAsync(node.Rpc, "h2"));
        await WritesAsync("TLS handshake", () => ShakeHandsAsync(node.Rpc, "flotilla-stream"));
        await WritesAsync("TLS handshake", () => ShakeHandsAsync(node.Resp!.Value, "redis"));
        foreach (var (path, credentials) in new[]
        {
            ("/flotilla.v1.KV/Get", null), // No TLS.
            ("/flotilla.v1.KV/Get", _certificates.Client()),
            (JoinCodec.Path, _certificates.Client("admin")),
            (PeerCodec.StreamPath, _certificates.NodeCredentials("node:n2")), // It sends no Hello.
        })
        {
            using var channel = new RpcChannel(node.Rpc, new RpcChannelOptions { Credentials = credentials });
            await WritesAsync(path, () => Assert.ThrowsAsync<RpcException>(
                async () => await channel.UnaryAsync(path, new GetRequest(), GetResponse.Parser, TimeSpan.FromMinutes(1), Token)));
        }
    }

    [Fact]
    public async Task A_router_writes_down_what_it_refuses()
    {
        using var nobody = new SilentAddress(IPAddress.Loopback, 0);
        await using var router = await RouterHost.StartAsync(
            new RouterOptions
            {
                Listen = RealNode.AnyPort,
                Nodes = [RealNode.AnyPort with { Port = nobody.Port }],
                Credentials = _certificates.NodeCredentials("router:r1"),
                Auth = Checked,
                AuditLog = AuditFile,
            },
            NullLoggerFactory.Instance, Token);
        await RefusesHttpAsync(router.Http);
    }

    /// <summary>Offers only a cipher that needs a key of RSA, which the server does not have.</summary>
    private static async Task ShakeHandsAsync(HostPort server, string protocol)
    {
        using var client = new TcpClient();
        await client.ConnectAsync(IPAddress.Loopback, server.Port, Token);
        await using var tls = new SslStream(client.GetStream());
        var options = new SslClientAuthenticationOptions
        {
            TargetHost = "localhost",
            ApplicationProtocols = [new(protocol)],
            CipherSuitesPolicy = OperatingSystem.IsLinux() ? new([TlsCipherSuite.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]) : null,
        };
        var failure = await Xunit.Record.ExceptionAsync(() => tls.AuthenticateAsClientAsync(options, Token));
        Assert.True(failure is AuthenticationException or IOException, failure?.ToString());
    }

    private async Task RefusesHttpAsync(HostPort server)
    {
        using var http = new HttpClient();
        await WritesAsync("GET /status", () => http.GetAsync($"http://{server}/status", Token)); // No TLS.
        http.DefaultRequestHeaders.Add("Origin", "https://other.example");
        await WritesAsync("GET /kv/{key}", () => http.GetAsync($"http://{server}/kv/a", Token));
        await WritesAsync("TLS handshake", () => ShakeHandsAsync(server, "http/1.1"));
    }

    private async Task WritesAsync(string what, Func<Task> refused)
    {
        var before = Lines().Count;
        await refused();
        await Eventually.IsTrueAsync(() => Lines().Count > before, $"there is a line for {what}");
        Assert.Equal([new Line("127.0.0.1", what, "refused")], Lines().Skip(before));
    }

    private List<Line> Lines() => !File.Exists(AuditFile) ? []
        : [.. File.ReadAllText(AuditFile).Split('\n')[..^1].Select(static line => Parse(line))];

    private static Line Parse(string line) => JsonSerializer.Deserialize<Line>(line, JsonSerializerOptions.Web)!;

    private sealed record Line(string? From, string What, string Result);
}
