using Flotilla.Contracts;
using Flotilla.Contracts.Protos;
using Flotilla.Machines;
using Flotilla.Machines.Connections;
using Flotilla.Machines.Real;
using Flotilla.Testing.Machines;
using Flotilla.Wire.Rpc;

namespace Flotilla.Wire.Tests.Rpc;

public sealed class ConnectionLimitTests
{
    private const string ForClients = "/flotilla.v1.KV/Get";
    private const string ForPeers = "/flotilla.peer.v1.Peer/Get";

    [Fact]
    public async Task A_full_listener_refuses_clients_with_words()
    {
        await using var listener = await FullListener.StartAsync();
        var refusal = await Assert.ThrowsAsync<RpcException>(() => listener.CallOnNewConnectionAsync(ForClients));
        Assert.Equal(RpcCode.ResourceExhausted, refusal.Status.Code);
    }

    [Fact]
    public async Task A_full_listener_lets_other_nodes_in()
    {
        await using var listener = await FullListener.StartAsync();
        await listener.CallOnNewConnectionAsync(ForPeers);
        Assert.Equal(0, listener.Connections.Replaced);
    }

    [SimulatedFact]
    public async Task A_silent_connection_gives_its_place_to_a_node()
    {
        var services = new RpcServices();
        services.Unary<GetRequest, GetResponse>(
            ForPeers, GetRequest.Parser, static (_, _) => ValueTask.FromResult<RpcReply<GetResponse>>(new GetResponse()));
        await using var listener = await RpcListener.StartAsync(
            new HostPort("127.0.0.1", 0), services, maxConnections: 2, cancellation: TestContext.Current.CancellationToken);
        _ = await Machine.Current.ConnectAsync(new HostPort("127.0.0.1", listener.Port), RpcFixture.Timeout);
        _ = await Machine.Current.ConnectAsync(new HostPort("127.0.0.1", listener.Port), RpcFixture.Timeout);

        // The kernel holds back a connection without any data for a second.
        await Claim.WithinAsync(1.01, () => listener.Connections.Open == 2, "both are accepted");
        await Claim.PassAsync(1.01); // After a second without a request, a connection may be closed.
        using var peer = new RpcChannel(new HostPort("127.0.0.1", listener.Port));
        await GetAsync(peer, ForPeers);
        Assert.Equal(1, listener.Connections.Replaced);
    }

    [Theory]
    [InlineData(256, 48, 24)]
    [InlineData(1024, 432, 216)]
    [InlineData(4096, 1968, 984)]
    [InlineData(64, 4, 4)]
    public void Clients_get_three_quarters_of_the_files_that_a_process_does_not_need_itself(long limit, long http, long rpc) =>
        Assert.Equal((http, rpc), (OpenFiles.ForClients(2, limit), OpenFiles.ForClients(1, limit)));

    private static Task GetAsync(RpcChannel channel, string path) =>
        channel.UnaryAsync(
            path,
            new GetRequest { Key = Google.Protobuf.ByteString.CopyFromUtf8("k") },
            GetResponse.Parser,
            RpcFixture.Timeout,
            TestContext.Current.CancellationToken);

    /// <summary>A listener that serves one connection, on which a call is in progress, and accepts one more beyond that limit.</summary>
    private sealed class FullListener : IAsyncDisposable
    {
        private readonly TaskCompletionSource _began = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private readonly TaskCompletionSource _release = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private readonly List<RpcChannel> _channels = [];
        private RpcListener _listener = null!;
        private Task _heldCall = Task.CompletedTask;

        public ConnectionLimit Connections => _listener.Connections;

        public static async Task<FullListener> StartAsync()
        {
            var full = new FullListener();
            var services = new RpcServices();
            services.Unary<GetRequest, GetResponse>(ForClients, GetRequest.Parser, async (_, _) =>
            {
                full._began.TrySetResult();
                await full._release.Task;
                return new GetResponse();
            });
            services.Unary<GetRequest, GetResponse>(
                ForPeers, GetRequest.Parser, static (_, _) => ValueTask.FromResult<RpcReply<GetResponse>>(new GetResponse()));
            full._listener = await RpcListener.StartAsync(new HostPort("127.0.0.1", 0), services, maxConnections: 2);
            full._heldCall = full.CallOnNewConnectionAsync(ForClients);
            await full._began.Task.Within(RpcFixture.Timeout);
            return full;
        }

        /// <summary>
        /// Makes one call, and leaves its connection open. A channel is never used twice: if its second call comes before .NET has put the
        /// first connection into the pool, .NET opens another connection, and the full listener closes the first one for it.
        /// </summary>
        public Task CallOnNewConnectionAsync(string path)
        {
            var channel = new RpcChannel(new HostPort("127.0.0.1", _listener.Port));
            _channels.Add(channel);
            return GetAsync(channel, path);
        }

        public async ValueTask DisposeAsync()
        {
            _release.SetResult();
            await _heldCall; // Fails the test if the listener has closed the busy connection.
            _channels.ForEach(static channel => channel.Dispose());
            await _listener.DisposeAsync();
        }
    }
}
