using System.Net;
using System.Net.Sockets;
using System.Text;
using Flotilla.Cluster.Tests.Harness;

namespace Flotilla.Cluster.Tests;

/// <summary>A node tells systemd that it has started, at the socket that a unit with <c>Type=notify</c> gives it.</summary>
[Slow]
public sealed class SystemdTests : IDisposable
{
    private readonly string _name = $"flotilla-{Guid.NewGuid():N}";
    private readonly Socket _systemd = new(AddressFamily.Unix, SocketType.Dgram, ProtocolType.Unspecified);

    public void Dispose() => _systemd.Dispose();

    [Fact]
    public async Task A_node_has_started_without_a_majority_and_so_has_one_that_waits_to_join()
    {
        Assert.SkipUnless(OperatingSystem.IsLinux(), "needs Linux: run the tests in WSL or in a container");
        _systemd.Bind(new UnixDomainSocketEndPoint($"\0{_name}"));
        await using var cluster = new TestCluster(3);
        var (first, joining, absent) = (cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]);
        first.Under = joining.Under = ["env", $"NOTIFY_SOCKET=@{_name}"];

        cluster.Start(first);
        Assert.Equal("READY=1", await HeardAsync(first));
        Assert.Equal(HttpStatusCode.OK, await RequestOnceAsync(first));

        cluster.StartJoining(joining, contact: absent);
        Assert.Equal("READY=1", await HeardAsync(joining));
    }

    // A FlotillaClient would try again, and so hide a port that opens too late.
    private static async Task<HttpStatusCode> RequestOnceAsync(TestNode node)
    {
        using var http = new HttpClient();
        using var response = await http.GetAsync(new Uri($"http://{node.Http}/raft/status"), TestContext.Current.CancellationToken);
        return response.StatusCode;
    }

    private async Task<string> HeardAsync(TestNode node)
    {
        var message = new byte[100];
        var received = _systemd.ReceiveAsync(message, TestContext.Current.CancellationToken).AsTask();
        Assert.True(await Task.WhenAny(received, node.EndedAsync()) == received, node.Said);
        return Encoding.ASCII.GetString(message, 0, await received);
    }
}
