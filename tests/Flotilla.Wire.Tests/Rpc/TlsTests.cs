using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using Flotilla.Contracts;
using Flotilla.Contracts.Protos;
using Flotilla.Contracts.Security;
using Flotilla.Testing;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Wire.Tests.Rpc;

public sealed class TlsTests : IDisposable
{
    private const string Echo = "/test.T/Echo";
    private const string Who = "/test.T/Who";
    private static readonly TimeSpan Timeout = RpcFixture.Timeout;

    private readonly TestCertificates _certificates = new();

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    public void Dispose() => _certificates.Dispose();

    [Fact, Slow]
    public async Task Long_frames_come_back_whole_on_an_encrypted_stream()
    {
        await using var listener = await ListenAsync(_certificates.NodeCredentials());
        using var channel = ChannelTo(listener, _certificates.NodeCredentials("node:n2"));
        await using var duplex = await channel.OpenDuplexAsync(Echo, Timeout, Token);
        Assert.Equal((true, new Identity(IdentityKind.Node, "n1")), (duplex.Security.IsTls, duplex.Security.Identity!.Value));
        var value = new byte[15 << 20];
        new Random(7).NextBytes(value);
        var sending = Task.Run(async () =>
        {
            for (var i = 0; i < 4; i++)
            {
                duplex.Write(new GetResponse { Value = UnsafeByteOperations.UnsafeWrap(value) });
                await duplex.FlushAsync(Token);
            }
        }, Token);
        var seen = 0;
        while (seen < 4 && await duplex.WaitToReadAsync(Token))
        {
            while (duplex.TryRead(out var bytes))
            {
                Assert.True(GetResponse.Parser.ParseFrom(bytes).Value.Span.SequenceEqual(value));
                seen++;
            }
        }

        await sending;
        await duplex.CompleteAsync(Token);
        Assert.False(await duplex.WaitToReadAsync(Token));
        Assert.True(duplex.Status.IsOk, duplex.Status.ToString());
    }

    [Theory]
    [InlineData("n2", "node:n2")]
    [InlineData(null, "")]
    public async Task A_server_knows_whom_the_certificate_of_a_caller_names(string? node, string expected)
    {
        await using var listener = await ListenAsync(_certificates.NodeCredentials());
        using var channel = ChannelTo(
            listener, node is null ? _certificates.Client() : _certificates.NodeCredentials("node:" + node));
        Assert.Equal($"True {expected} ", await RequestAsync(channel));
    }

    [Fact]
    public async Task While_TLS_is_being_turned_on_processes_with_and_without_it_reach_each_other()
    {
        var both = _certificates.NodeCredentials(alsoPlain: true);
        await using var old = await ListenAsync(credentials: null);
        await using var turned = await ListenAsync(both);
        foreach (var (listener, credentials, isTls) in new[] { (old, both, false), (turned, null, false), (turned, both, true) })
        {
            using var channel = ChannelTo(listener, credentials);
            Assert.StartsWith($"{isTls} ", await RequestAsync(channel), StringComparison.Ordinal);
            await using var duplex = await channel.OpenDuplexAsync(Echo, Timeout, Token);
            duplex.Write(new Replica { CommitIndex = 7 });
            await duplex.FlushAsync(Token);
            Assert.True(await duplex.WaitToReadAsync(Token));
            Assert.Equal(isTls, duplex.Security.IsTls);
        }
    }

    [Fact]
    public async Task A_server_with_a_certificate_of_another_CA_is_refused_with_the_reason()
    {
        using var others = new TestCertificates();
        await using var listener = await ListenAsync(others.NodeCredentials());
        using var channel = ChannelTo(listener, _certificates.NodeCredentials(alsoPlain: true));
        var call = await Assert.ThrowsAsync<RpcException>(() => RequestAsync(channel));
        var stream = await Assert.ThrowsAsync<RpcException>(() => channel.OpenDuplexAsync(Echo, Timeout, Token));
        Assert.Contains("not from the CA that is trusted here", stream.Message, StringComparison.Ordinal);
        Assert.EndsWith(stream.Message[stream.Message.IndexOf(": it", StringComparison.Ordinal)..], call.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_server_names_the_CAs_whose_certificates_it_accepts()
    {
        await using var listener = await ListenAsync(_certificates.NodeCredentials());
        using var client = new TcpClient();
        await client.ConnectAsync(IPAddress.Loopback, listener.Port, Token);
        string[] named = [];
        await using var tls = new SslStream(client.GetStream());
        await tls.AuthenticateAsClientAsync(
            new SslClientAuthenticationOptions
            {
                TargetHost = "localhost",
                CertificateChainPolicy = _certificates.Client().Set.Policy(),
                LocalCertificateSelectionCallback = (_, _, _, _, issuers) =>
                {
                    named = issuers;
                    return null!;
                },
            },
            Token);
        using var authority = X509CertificateLoader.LoadCertificateFromFile(_certificates.AuthorityFile);
        Assert.Equal([authority.Subject], named);
    }

    [Fact]
    public async Task A_caller_with_a_certificate_of_another_CA_counts_as_nobody()
    {
        using var others = new TestCertificates();
        await using var listener = await ListenAsync(_certificates.NodeCredentials());

        // The stranger accepts this server's certificate, and shows its own.
        var folder = others.Node("node:n9", "localhost");
        File.Copy(Path.Combine(_certificates.Node("node:n8"), "ca.crt"), Path.Combine(folder, "ca.crt"), overwrite: true);
        using var channel = ChannelTo(listener, Credentials.FromFolder(folder, alsoPlain: false));
        Assert.StartsWith("True  it is not from the CA", await RequestAsync(channel), StringComparison.Ordinal);
    }

    [Fact]
    public async Task While_a_CA_is_replaced_both_count_if_their_files_are_joined()
    {
        using var newer = new TestCertificates();
        var (old, replaced) = (_certificates.Node("node:n1", "127.0.0.1"), newer.Node("node:n2", "127.0.0.1"));
        var both = File.ReadAllText(Path.Combine(old, "ca.crt")) + File.ReadAllText(Path.Combine(replaced, "ca.crt"));
        File.WriteAllText(Path.Combine(old, "ca.crt"), both);
        File.WriteAllText(Path.Combine(replaced, "ca.crt"), both);
        foreach (var (server, caller, name) in new[] { (old, replaced, "node:n2"), (replaced, old, "node:n1") })
        {
            await using var listener = await ListenAsync(Credentials.FromFolder(server, alsoPlain: false));
            using var channel = ChannelTo(listener, Credentials.FromFolder(caller, alsoPlain: false));
            Assert.Equal($"True {name} ", await RequestAsync(channel));
        }
    }

    [Fact]
    public async Task Connections_end_when_the_CA_of_their_certificate_is_no_longer_trusted()
    {
        using var newer = new TestCertificates();
        var (stolen, replaced) = (_certificates.Node("node:n2"), newer.Node("node:n2"));
        var authority = Path.Combine(_certificates.Node("node:n1", "127.0.0.1"), "ca.crt");
        var only = File.ReadAllText(Path.Combine(replaced, "ca.crt"));
        File.AppendAllText(authority, only);
        File.Copy(authority, Path.Combine(stolen, "ca.crt"), overwrite: true);
        File.Copy(authority, Path.Combine(replaced, "ca.crt"), overwrite: true);
        var credentials = Credentials.FromFolder(Path.GetDirectoryName(authority)!, alsoPlain: false);
        await using var listener = await ListenAsync(credentials);
        using var old = ChannelTo(listener, Credentials.FromFolder(stolen, alsoPlain: false));
        using var present = ChannelTo(listener, Credentials.FromFolder(replaced, alsoPlain: false));
        await using var oldStream = await old.OpenDuplexAsync(Echo, Timeout, Token);
        await using var presentStream = await present.OpenDuplexAsync(Echo, Timeout, Token);
        var oldCall = await IdleAsync(listener, stolen);
        var presentCall = await IdleAsync(listener, replaced);

        File.WriteAllText(authority, only);
        _ = credentials.Set; // As the watch over the peers does all the time.
        await Assert.ThrowsAsync<RpcException>(async () => await oldStream.WaitToReadAsync(Token).AsTask().WaitAsync(Timeout, Token));
        await oldCall.WaitAsync(Timeout, Token);
        presentStream.Write(new Replica { CommitIndex = 7 });
        await presentStream.FlushAsync(Token);
        Assert.True(await presentStream.WaitToReadAsync(Token));
        Assert.False(presentCall.IsCompleted);
    }

    [Fact]
    public async Task A_refusal_knows_the_address_behind_each_kind_of_connection()
    {
        var seen = new List<(string Path, bool IsTls, string? From)>();
        var services = new RpcServices
        {
            Refusal = (path, connection) =>
            {
                lock (seen)
                {
                    seen.Add((path, connection.IsTls, connection.From?.ToString()));
                }

                return new RpcStatus(RpcCode.PermissionDenied, "no");
            },
        };
        services.Duplex(Echo, DuplexTests.EchoAsync)
            .Unary<GetRequest, GetResponse>(Who, GetRequest.Parser, static (_, _) => new(new GetResponse()));
        await using var listener = await RpcListener.StartAsync(
            new HostPort("127.0.0.1", 0), services, credentials: _certificates.NodeCredentials(), cancellation: Token);
        foreach (var credentials in new[] { null, _certificates.NodeCredentials("node:n2") })
        {
            using var channel = ChannelTo(listener, credentials);
            await Assert.ThrowsAsync<RpcException>(() => RequestAsync(channel));
            await using var stream = await channel.OpenDuplexAsync(Echo, Timeout, Token);
            Assert.False(await stream.WaitToReadAsync(Token));
        }

        Assert.Equal(
            [(Who, false, "127.0.0.1"), (Echo, false, "127.0.0.1"), (Who, true, "127.0.0.1"), (Echo, true, "127.0.0.1")], seen);
    }

    [Fact]
    public async Task A_replaced_certificate_counts_from_the_next_connection()
    {
        var credentials = _certificates.NodeCredentials();
        await using var listener = await ListenAsync(credentials);
        var first = await SerialAsync(listener);
        Assert.Equal(first, await SerialAsync(listener));
        _certificates.Node("node:n1", "localhost");
        Assert.NotEqual(first, await SerialAsync(listener), StringComparer.Ordinal);
    }

    private static Task<RpcListener> ListenAsync(Credentials? credentials)
    {
        var services = new RpcServices()
            .Duplex(Echo, DuplexTests.EchoAsync)
            .Unary<GetRequest, GetResponse>(Who, GetRequest.Parser, static (_, call) => new(new GetResponse
            {
                Value = ByteString.CopyFromUtf8($"{call.Security.IsTls} {call.Security.Identity} {call.Security.Refusal}"),
            }));
        return RpcListener.StartAsync(new HostPort("127.0.0.1", 0), services, credentials: credentials);
    }

    private static RpcChannel ChannelTo(RpcListener listener, Credentials? credentials) =>
        new(new HostPort("127.0.0.1", listener.Port), new RpcChannelOptions { Credentials = credentials });

    /// <summary>Connects and asks for nothing. Completes when the server has closed the connection.</summary>
    private static async Task<Task> IdleAsync(RpcListener listener, string folder)
    {
        var (_, tls) = await TlsDial.ConnectAsync(
            new HostPort("127.0.0.1", listener.Port), Credentials.FromFolder(folder, alsoPlain: false), SslApplicationProtocol.Http2,
            Timeout, Token);
        return Task.Run(async () =>
        {
            await using (tls)
            {
                try
                {
                    while (await tls!.ReadAsync(new byte[1024], Token) > 0)
                    {
                    }
                }
                catch (IOException)
                {
                    // It was reset.
                }
            }
        }, Token);
    }

    private static async Task<string> RequestAsync(RpcChannel channel) =>
        (await channel.UnaryAsync(Who, new GetRequest(), GetResponse.Parser, Timeout, Token)).Value.ToStringUtf8();

    private async Task<string> SerialAsync(RpcListener listener)
    {
        var (_, tls) = await TlsDial.ConnectAsync(
            new HostPort("127.0.0.1", listener.Port), _certificates.Client(), SslApplicationProtocol.Http2, Timeout, Token);
        await using (tls)
        {
            return tls!.RemoteCertificate!.GetSerialNumberString();
        }
    }
}
