using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server.Redis;
using Flotilla.Server.Redis.Masters;
using Flotilla.Topology;

namespace Flotilla.Server.Tests.Redis;

public sealed class MasterMapTests
{
    private static readonly NodeId[] Nodes = [new("n0"), new("n1"), new("n2"), new("n3")];

    [Fact, Trait("Hazard", "54")]
    public void Whichever_nodes_see_each_other_no_client_is_sent_in_a_circle()
    {
        var random = new Random(1);
        for (var round = 0; round < 200; round++)
        {
            var maps = Enumerable.Range(0, Nodes.Length)
                .Select(self => new MasterMap(Status(self, _ => random.Next(3) > 0, hasLeaders: random.Next(3) > 0))).ToArray();
            foreach (var slot in new Slot[] { new(0), new(6000), new(16383) })
            {
                var visited = new HashSet<int>();
                for (var at = random.Next(Nodes.Length); !maps[at].Of(slot).IsSelf; at = maps[at].Of(slot).Address.Port - 7100)
                {
                    Assert.True(visited.Add(at), $"round {round}, slot {slot}");
                }
            }
        }
    }

    [Fact]
    public void A_slot_without_a_known_owner_has_the_master_of_its_neighbour() =>
        Assert.Equal(
            [[(0, 4999)], [(5000, 9999)], [(10_000, 16383)], []],
            new MasterMap(Status(3, static _ => true, hasLeaders: true)).All.Select(static master => master.Ranges));

    [Fact]
    public void A_node_that_is_partitioned_claims_no_slots_of_others()
    {
        var map = new MasterMap(Status(0, static _ => false, hasLeaders: false));
        Assert.Equal([(0, 4999)], map.Self.Ranges);
        Assert.NotEqual(0, map.SlotsDown);
    }

    private static ClusterStatus Status(int self, Func<int, bool> sees, bool hasLeaders)
    {
        return new ClusterStatus(
            Nodes[self], IsRouter: false, 1,
            [.. Nodes.Select((node, i) =>
                new NodeStatus(node, null, "", null, i == self || sees(i)) { RespCluster = $"127.0.0.1:{7100 + i}" })],
            [Shard(0, (0, 4999)), Shard(1, (5000, 9000)), Shard(2, (10_000, 16_000))], [], 0);

        ShardStatus Shard(int number, (int, int) range) =>
            new(new ShardId(number + 1), "active", "raft", hasLeaders ? Nodes[0] : default, default, Nodes[..3], [], [], [range], "")
            {
                Preferred = Nodes[number],
            };
    }
}
