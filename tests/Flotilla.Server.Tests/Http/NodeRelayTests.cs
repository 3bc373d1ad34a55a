using Flotilla.Raft;
using Flotilla.Server.Tests.Fakes;

namespace Flotilla.Server.Tests.Http;

/// <summary>Questions that another node answers by way of this one.</summary>
public sealed class NodeRelayTests
{
    [Fact]
    public async Task A_node_passes_on_what_is_asked_of_another()
    {
        var current = Statuses.Node();
        await using var second =
            await HttpFixture.StartAsync(gateway: new FakeGateway { Status = current with { Node = new NodeId("n2") } });
        var there = current.Nodes.Select(node => node with { Http = second.Door.Addresses[0].ToString() });
        await using var first = await HttpFixture.StartAsync(gateway: new FakeGateway { Status = current with { Nodes = [.. there] } });
        foreach (var name in new[] { "n1", "n2" })
        {
            var answer = await first.GetAsync($"/raft/status?node={name}");
            Assert.Equal((200, "application/json", name), (answer.Status, answer.Type, answer.Of("node")));
        }

        Assert.Equal("n1", (await first.GetAsync("/raft/status")).Of("node"));

        // No fixture has replicas, so each says who is to be asked: the second one in its own words.
        var backup = await first.GetAsync("/backup?shard=1&node=n2");
        Assert.Equal((await second.GetAsync("/backup?shard=1")).Text, backup.Text);
        Assert.Equal(409, backup.Status);
        var unknown = await first.GetAsync("/raft/status?node=n9");
        Assert.Contains("no node n9", unknown.IsProblem(400, "bad_request"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_node_that_is_gone_is_named()
    {
        var status = Statuses.Node();
        await using var door = await HttpFixture.StartAsync(gateway: new FakeGateway
        {
            Status = status with { Nodes = [.. status.Nodes.Select(static node => node with { Http = "127.0.0.1:1" })] },
        });
        var detail = (await door.GetAsync("/raft/status?node=n2")).IsProblem(503, "replica_unavailable");
        Assert.Contains("Node n2 can't be reached from here: nothing listens there", detail, StringComparison.Ordinal);
    }
}
