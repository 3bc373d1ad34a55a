using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways;
using Flotilla.Raft;
using Flotilla.Topology;

namespace Flotilla.Node.Tests.Parts;

/// <summary>When a shard counts as down, and when a node can't serve.</summary>
public sealed class OutagesTests
{
    private static readonly NodeId[] Nodes = [new("n1"), new("n2"), new("n3")];

    private readonly HashSet<NodeId> _alive = [.. Nodes];
    private readonly ShardRoute _shared = Route(1, Nodes);
    private readonly ClusterState _cluster;
    private readonly Outages _outages;
    private bool _answers;
    private int _probes;

    public OutagesTests()
    {
        _cluster = new ClusterState(Nodes[0], _alive.Contains);
        _cluster.Publish(new RoutingTable(1, [_shared]));
        _outages = new Outages(_cluster, _ => Task.FromResult(++_probes > 0 && _answers), requestTimeoutMs: 5000);
        Lead(_shared, term: 1, Nodes[1]);
    }

    [Fact]
    public void A_healthy_shard_is_not_asked_and_a_failover_refuses_nothing()
    {
        Pass(10_000);
        Assert.Equal(0, _probes);
        _alive.Remove(Nodes[1]);
        Pass(3000);
        Assert.Equal((true, false, true), State);
        Lead(_shared, term: 2, Nodes[2]);
        Assert.Equal((false, false, true), State);
    }

    [Fact]
    public void A_lost_majority_first_fails_the_check_of_the_node_and_then_requests_until_it_returns()
    {
        _alive.Clear();
        Pass(3500);
        Assert.Equal((true, false, false), State);
        Pass(3000);
        Assert.Equal((true, true, false), State);
        _alive.Add(Nodes[1]);
        Assert.Equal((false, false, true), State);
    }

    [Fact]
    public void A_shard_that_answers_without_a_known_majority_is_not_down()
    {
        _alive.Clear();
        _answers = true;
        Pass(60_000);
        Assert.Equal((false, false, true), State);
    }

    [Fact]
    public void A_node_serves_while_one_shard_answers()
    {
        var own = Route(2, Nodes[0]);
        Lead(own, term: 1, Nodes[0]);
        _cluster.Publish(new RoutingTable(1, [_shared, own]));
        _alive.Clear();
        Pass(60_000);
        Assert.Equal((true, true, true), State);
        Assert.False(_outages.IsSilent(own));
    }

    private (bool IsSilent, bool IsDown, bool CanServe) State => (_outages.IsSilent(_shared), _outages.IsDown(_shared), _outages.CanServe);

    private static ShardRoute Route(int shard, params NodeId[] voters) =>
        new(new ShardId(shard), new GroupId((ulong)shard), ShardMembers.First(voters), SlotSet.Of([new Slot((ushort)shard)]), null);

    private static void Lead(ShardRoute route, ulong term, NodeId leader) => route.Merge(new Term(term), leader, leader, Nodes[0]);

    private void Pass(int ms)
    {
        for (; ms > 0; ms -= Outages.PollIntervalMs)
        {
            _outages.Check();
        }
    }
}
