using Flotilla.Contracts.Security;
using Flotilla.Node;
using Flotilla.Node.Access;
using Flotilla.Raft;
using Flotilla.Server.Http.Admin;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Tests.Http;

/// <summary>
/// A node is removed whose machine or key others may have. In the cluster of the tests, n3 is dead, and n1 and n2 are the majority.
/// </summary>
public sealed class NodeRemovalTests
{
    private static readonly TimeSpan Timeout = FakeAccess.Timeout;
    private static readonly NodeId Dead = new("n3");
    private static readonly NodeId Needed = new("n2");

    private readonly FakeAccess _access = new();
    private readonly FakeChanges _changes = new();

    [Fact]
    public async Task Its_certificates_are_refused_also_while_a_shard_can_not_let_it_go()
    {
        _changes.Answer = Answer(ChangeCode.UnderWay);
        var answer = await RemoveAsync(Dead);
        Assert.Equal((ChangeCode.UnderWay, true, true), (answer.Code, answer.IsRevoked, IsRevoked(Dead)));
    }

    [Fact]
    public async Task Its_certificates_are_refused_also_if_a_shard_has_no_leader()
    {
        _changes.Answer = Answer(ChangeCode.NotLeader);
        var answer = await RemoveAsync(Dead);
        Assert.Equal((ChangeCode.NotLeader, true), (answer.Code, IsRevoked(Dead)));
        Assert.Contains("n3 are refused from now on", answer.Detail, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(ChangeCode.WouldStop)]
    [InlineData(ChangeCode.UnderWay)]
    public async Task A_node_without_which_a_shard_would_stop_keeps_its_permissions_until_it_is_removed(ChangeCode code)
    {
        _changes.Answer = Answer(code);
        var answer = await RemoveAsync(Needed);
        Assert.Equal((code, false, false), (answer.Code, answer.IsRevoked, IsRevoked(Needed)));
        Assert.Equal(code != ChangeCode.UnderWay, answer.Detail?.Contains("still accepted", StringComparison.Ordinal) == true);

        _changes.Answer = Answer(ChangeCode.Done);
        Assert.True((await RemoveAsync(Needed)).IsRevoked);
        Assert.True(IsRevoked(Needed));
    }

    [Fact]
    public async Task A_router_has_nothing_to_be_removed_and_its_certificate_is_refused()
    {
        _changes.Answer = Answer(ChangeCode.Unknown);
        var answer = await RemoveAsync(new NodeId("r1"));
        Assert.Equal((ChangeCode.Done, true, 0), (answer.Code, answer.IsRevoked, answer.Shards.Count));
        Assert.NotNull(Revocations.By(_access)(new Identity(IdentityKind.Router, "r1"), _access.Clock.Now));
    }

    private static ChangeAnswer Answer(ChangeCode code) => new(code, [new ShardProgress(new ShardId(1), code, null)], $"It is {code}.");

    private Task<ChangeAnswer> RemoveAsync(NodeId node) =>
        new NodeRemoval(_changes, _access.Users, new FakeGateway()).RunAsync(node, Timeout);

    private bool IsRevoked(NodeId node) =>
        Revocations.By(_access)(new Identity(IdentityKind.Node, node.Value), _access.Clock.Now) is not null;
}
