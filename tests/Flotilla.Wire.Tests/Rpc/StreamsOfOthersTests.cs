using System.Buffers;
using System.Net;
using System.Net.Http;
using System.Net.Http.Headers;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Contracts.Protos;
using Flotilla.Wire.Rpc;

namespace Flotilla.Wire.Tests.Rpc;

/// <summary>A duplex stream whose other end is a general HTTP/2 client or server, as in earlier releases.</summary>
public sealed class StreamsOfOthersTests
{
    private const string Echo = "/test.T/Echo";

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_general_client_opens_a_stream()
    {
        await using var fixture = await RpcFixture.StartAsync(s => s.Duplex(Echo, DuplexTests.EchoAsync));
        using var client = new HttpMessageInvoker(new SocketsHttpHandler());
        using var body = new OpenBody();
        using var request = new HttpRequestMessage(HttpMethod.Post, $"http://127.0.0.1:{fixture.Listener.Port}{Echo}")
        {
            Version = HttpVersion.Version20,
            VersionPolicy = HttpVersionPolicy.RequestVersionExact,
            Content = body,
        };
        using var response = await client.SendAsync(request, Token).WaitAsync(RpcFixture.Timeout, Token);
        var output = await body.Opened;
        var input = await response.Content.ReadAsStreamAsync(Token);
        for (var i = 1; i <= 3; i++)
        {
            var message = RpcFraming.ToArray(new Replica { CommitIndex = (ulong)i });
            await output.WriteAsync(message, Token);
            await output.FlushAsync(Token);
            var back = new byte[message.Length];
            await input.ReadExactlyAsync(back, Token);
            Assert.Equal(message, back);
        }

        body.Finish();
        Assert.Equal(0, await input.ReadAsync(new byte[1], Token));
        Assert.Equal("0", response.TrailingHeaders.GetValues("grpc-status").Single());
    }

    // The listener recognizes a node by its first bytes. If they arrive one by one, the general server serves the stream.
    [Theory]
    [InlineData(1 << 10)]
    [InlineData(6 << 20)]
    public async Task A_general_server_takes_the_stream(int bytes)
    {
        await using var fixture = await RpcFixture.StartAsync(s => s.Duplex(Echo, DuplexTests.EchoAsync));
        using var relay = new SlowStart(fixture.Listener.Port);
        using var channel = new RpcChannel(new HostPort("127.0.0.1", relay.Port));
        await using var duplex = await channel.OpenDuplexAsync(Echo, RpcFixture.Timeout, Token);
        var value = new byte[bytes];
        new Random(3).NextBytes(value);
        for (var i = 0; i < 4; i++)
        {
            duplex.Write(new GetResponse { Value = Google.Protobuf.ByteString.CopyFrom(value) });
            var sent = duplex.FlushAsync(Token);
            Assert.True(await duplex.WaitToReadAsync(Token).AsTask().WaitAsync(RpcFixture.Timeout, Token));
            Assert.True(duplex.TryRead(out var back));
            Assert.Equal(value, GetResponse.Parser.ParseFrom(back).Value.Memory.ToArray());
            await sent;
        }

        Assert.Equal(1, fixture.Listener.Connections.Open);
        await duplex.CompleteAsync(Token);
        Assert.False(await duplex.WaitToReadAsync(Token));
        Assert.True(duplex.Status.IsOk, duplex.Status.ToString());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_refusal_tells_its_reason_whoever_serves_the_stream(bool slowly)
    {
        var refusal = RpcStatus.WithCode(RpcCode.FailedPrecondition, "second_process", $"two of them: é, {new string('x', 300)}");
        await using var fixture = await RpcFixture.StartAsync(s => s.Duplex(Echo, async stream =>
        {
            await stream.WaitToReadAsync(stream.Closed);
            return refusal;
        }));
        using var relay = new SlowStart(fixture.Listener.Port);
        using var channel = new RpcChannel(new HostPort("127.0.0.1", slowly ? relay.Port : fixture.Listener.Port));
        await using var duplex = await channel.OpenDuplexAsync(Echo, RpcFixture.Timeout, Token);
        duplex.Write(new Replica());

        // The refusal may end the stream before the flush returns.
        await duplex.FlushAsync(Token).AsTask().ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
        Assert.False(await duplex.WaitToReadAsync(Token).AsTask().WaitAsync(RpcFixture.Timeout, Token));
        var status = duplex.Status;
        Assert.Equal((refusal.Code, refusal.Message, refusal.FlotillaCode), (status.Code, status.Message, status.FlotillaCode));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_stream_that_is_not_there_is_refused_with_a_status(bool slowly)
    {
        await using var fixture = await RpcFixture.StartAsync(s => s.Duplex(Echo, DuplexTests.EchoAsync));
        using var relay = new SlowStart(fixture.Listener.Port);
        using var channel = new RpcChannel(new HostPort("127.0.0.1", slowly ? relay.Port : fixture.Listener.Port));
        var error = await Assert.ThrowsAsync<RpcException>(async () =>
        {
            await using var duplex = await channel.OpenDuplexAsync("/test.T/Other", RpcFixture.Timeout, Token);
            await duplex.WaitToReadAsync(Token);
            throw new RpcException(duplex.Status);
        });
        Assert.Equal(RpcCode.Unimplemented, error.Code);
    }

    /// <summary>A request's body that stays open.</summary>
    private sealed class OpenBody : HttpContent
    {
        private readonly TaskCompletionSource<Stream> _opened = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private readonly TaskCompletionSource _finished = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public OpenBody() => Headers.ContentType = new MediaTypeHeaderValue("application/grpc");

        public Task<Stream> Opened => _opened.Task;

        public void Finish() => _finished.SetResult();

        protected override async Task SerializeToStreamAsync(Stream stream, TransportContext? context)
        {
            await stream.FlushAsync(Token);
            _opened.SetResult(stream);
            await _finished.Task;
        }

        protected override bool TryComputeLength(out long length)
        {
            length = -1;
            return false;
        }
    }

    /// <summary>Forwards one connection, with its first bytes one at a time.</summary>
    private sealed class SlowStart : IDisposable
    {
        private const int SlowBytes = 30;
        private static readonly TimeSpan BetweenBytes = TimeSpan.FromMilliseconds(1);

        private readonly TcpListener _listener = new(IPAddress.Loopback, 0);

        public SlowStart(int to)
        {
            _listener.Start();
            _ = RelayAsync(to);
        }

        public int Port => ((IPEndPoint)_listener.LocalEndpoint).Port;

        public void Dispose() => _listener.Dispose();

        private async Task RelayAsync(int to)
        {
            using var from = await _listener.AcceptTcpClientAsync(Token);
            using var onward = new TcpClient { NoDelay = true };
            await onward.ConnectAsync(IPAddress.Loopback, to, Token);
            var (near, far) = (from.GetStream(), onward.GetStream());
            var back = far.CopyToAsync(near, Token);
            var one = new byte[1];
            for (var i = 0; i < SlowBytes; i++)
            {
                await near.ReadExactlyAsync(one, Token);
                await far.WriteAsync(one, Token);
                await Task.Delay(BetweenBytes, Token);
            }

            await near.CopyToAsync(far, Token);
            onward.Client.Shutdown(SocketShutdown.Send);
            await back;
        }
    }
}
