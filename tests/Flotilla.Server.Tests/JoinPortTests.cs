using System.Net;
using System.Net.Sockets;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Node.Operations.Joining;
using Flotilla.Raft;
using Flotilla.Testing.Servers;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Protos;
using Flotilla.Wire.Rpc;

namespace Flotilla.Server.Tests;

/// <summary>The parts of joining that the simulator can't show: Kestrel's two protocols, and the file with the token.</summary>
public sealed class JoinPortTests
{
    private static CancellationToken Stop => TestContext.Current.CancellationToken;

    [Fact, Slow]
    public async Task A_caller_that_takes_one_port_of_a_node_for_the_other_is_told_so()
    {
        const string reported = "it looks like the HTTP port of a node";
        await using var cluster = await RealCluster.StartAsync(1, shards: 1);
        var node = cluster.Nodes[0];
        using var http = new HttpClient();
        foreach (var method in new[] { HttpMethod.Get, HttpMethod.Put })
        {
            using var request = new HttpRequestMessage(method, $"http://{node.Rpc}/kv/a") { Content = new StringContent("{}") };
            using var answer = await http.SendAsync(request, Stop);
            Assert.Equal(HttpStatusCode.BadRequest, answer.StatusCode);
            Assert.Contains($"HTTP is served at {node.Http}", await answer.Content.ReadAsStringAsync(Stop), StringComparison.Ordinal);
        }

        Assert.Contains(reported, await RefusalAsync(node.Http), StringComparison.Ordinal);
        var refused = await node.Changes.AddNodeAsync(new NodeId("n9"), node.Http, ShardChoice.All, TimeSpan.FromSeconds(30));
        Assert.Equal(ChangeCode.Unreachable, refused.Code);
        Assert.Contains(reported, refused.Detail, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("ops.secret\n", "Bearer ops.secret", "it is not valid")]
    [InlineData("", null, "should hold a token")]
    [InlineData(null, null, "The token can't be read")]
    public async Task A_join_token_is_sent_and_what_is_wrong_with_it_is_said(string? token, string? sent, string said)
    {
        string? seen = null;
        var services = new RpcServices().Unary<JoinRequest, JoinReply>(JoinCodec.Path, JoinRequest.Parser, (_, call) =>
        {
            seen = call.Header("authorization");
            return new(new RpcStatus(RpcCode.PermissionDenied, "it is not valid"));
        });
        await using var listener = await RpcListener.StartAsync(new("127.0.0.1", 0), services, cancellation: Stop);
        var file = Path.Combine(Path.GetTempPath(), Path.GetRandomFileName());
        await (token is null ? Task.CompletedTask : File.WriteAllTextAsync(file, token, Stop));
        var refusal = await RefusalAsync(new("127.0.0.1", listener.Port), file);
        File.Delete(file);
        Assert.Equal(sent, seen);
        Assert.Contains(said, refusal, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_node_that_is_stopped_while_it_asks_a_silent_peer_ends_as_cancelled()
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        using var stop = new CancellationTokenSource();
        var requesting = RequestAsync(new("127.0.0.1", ((IPEndPoint)silent.LocalEndpoint).Port), tokenFile: null, stop.Token);

        await stop.CancelAsync();

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => requesting);
    }

    private static async Task<string> RefusalAsync(HostPort contact, string? tokenFile = null) =>
        (await RequestAsync(contact, tokenFile, Stop)).Reason;

    private static Task<JoinAttempt> RequestAsync(HostPort contact, string? tokenFile, CancellationToken stop)
    {
        var options = new NodeOptions { NodeId = new NodeId("n2"), Http = default, Rpc = default, DataDir = "", InitialCluster = [] };
        var requester = JoinRequester.Of(options with { Join = contact, JoinTokenFile = tokenFile })!;
        return requester.TryAsync(options.NodeId, new Incarnation(5), stop);
    }
}
