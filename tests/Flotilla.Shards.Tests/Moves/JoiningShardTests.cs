using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;
using Flotilla.Topology.Ownership;

namespace Flotilla.Shards.Tests.Moves;

public sealed class JoiningShardTests
{
    [Theory]
    [InlineData(1, 3, false), InlineData(2, 3, false), InlineData(3, 3, true)]
    [InlineData(1, 1, true), InlineData(1, 2, false), InlineData(3, 5, true)]
    public void Records_never_move_to_fewer_copies_than_they_have_and_should_have(int voters, int votersOfSource, bool mayTakeSlots)
    {
        var source = new ShardDescriptor
        {
            Key = new ShardKey(new ShardId(1), 1),
            Version = new DescriptorVersion(1, 1),
            State = ShardState.Active,
            Slots = SlotEpochs.Of(SlotSet.All, new SlotEpoch(1)),
            Voters = [.. Nodes(votersOfSource).Select(static node => new ShardMember(node.Value, default))],
        };
        var view = OwnershipView.Of(GossipTable.Empty.Merge([ShardItem.Of(source)], out _));
        Assert.Equal(mayTakeSlots, ShardLife.HasReplicas(Configuration.Genesis(Nodes(voters)), replication: 3, view));
    }

    [Fact]
    public void A_leader_that_knows_no_other_shard_waits_for_all_replicas() =>
        Assert.False(ShardLife.HasReplicas(Configuration.Genesis(Nodes(1)), replication: 3, OwnershipView.Of(GossipTable.Empty)));

    private static NodeId[] Nodes(int count) => [.. Enumerable.Range(1, count).Select(static n => new NodeId($"n{n}"))];
}
