using Flotilla.Raft;
using Flotilla.Shards.Drivers.Moves;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Image;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Gossip;
using Flotilla.Topology.Ownership;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>How the version of the ring spreads from shard to shard, and how moves are paused.</summary>
public sealed class RingVersionTests
{
    private static readonly MoveLimits Limits = new();

    private readonly Shard _shard = new(1, new MoveOptions(), Harness.Words.AllSlots);

    [Fact]
    public void The_version_of_the_ring_never_falls_and_the_pause_is_what_was_said_last()
    {
        Assert.Equal((Ring.First, false), Said());
        Apply(new ShardLogEntry.SetRing(Ring.Newest, IsPaused: false));
        Assert.Equal((Ring.Newest, false), Said());
        Apply(new ShardLogEntry.SetRing(Ring.First, IsPaused: true));
        Assert.Equal((Ring.Newest, true), Said());
        var restored = Images.Restored(_shard.Machine);
        Assert.Equal((Ring.Newest, true), (restored.Ownership.RingVersion, restored.Ownership.IsPaused));
        Assert.Equal(_shard.Machine.StateDigest(), restored.StateDigest());
    }

    [Theory]
    [InlineData(ShardState.Joining)]
    [InlineData(ShardState.Active)]
    [InlineData(ShardState.Leaving)]
    public void Every_shard_takes_over_the_highest_version_before_it_does_anything_else(ShardState state)
    {
        var shard = state == ShardState.Joining ? new Shard(1, new MoveOptions(), []) : _shard;
        if (state == ShardState.Leaving)
        {
            Apply(new ShardLogEntry.SetState(state));
        }

        var view = View(Describe(1, state), Describe(2) with { RingVersion = Ring.Newest });
        Assert.Equal([new ShardLogEntry.SetRing(Ring.Newest, IsPaused: false)], Next(shard, view));
    }

    [Fact]
    public void A_paused_shard_begins_no_moves_but_one_that_leaves_does()
    {
        var view = View(Describe(1), Describe(2));
        Assert.IsType<ShardLogEntry.Begin>(Assert.Single(Next(_shard, view)));
        Apply(new ShardLogEntry.SetRing(Ring.First, IsPaused: true));
        Assert.Empty(Next(_shard, view));
        Apply(new ShardLogEntry.SetState(ShardState.Leaving));
        Assert.IsType<ShardLogEntry.Begin>(
            Assert.Single(Next(_shard, View(Describe(1, ShardState.Leaving), Describe(2)))));
    }

    private (int Version, bool IsPaused) Said() =>
        (_shard.Machine.Ownership.RingVersion, _shard.Machine.Ownership.IsPaused);

    private static IReadOnlyList<ShardLogEntry> Next(Shard shard, OwnershipView view) =>
        ShardLife.Next(
            shard.Machine.Ownership, new ShardKey(shard.Id, shard.Group.Value), view, hasReplicas: true,
            static _ => new GroupId(99), Limits);

    private static OwnershipView View(params ShardDescriptor[] shards) =>
        OwnershipView.Of(GossipTable.Empty.Merge([.. shards.Select(ShardItem.Of)], out _));

    private ShardDescriptor Describe(int shard, ShardState state = ShardState.Active) =>
        new()
        {
            Key = new ShardKey(new ShardId(shard), shard == 1 ? _shard.Group.Value : 99),
            Version = new DescriptorVersion(1, 1),
            State = state,
            Leader = "n1",
        };

    private void Apply(ShardLogEntry step)
    {
        _shard.Propose(ShardLogCodec.Encode(1000, step));
        _shard.Commit();
    }
}
