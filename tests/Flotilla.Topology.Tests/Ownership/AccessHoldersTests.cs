using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Ownership;

namespace Flotilla.Topology.Tests.Ownership;

/// <summary>Which shard keeps the users and permissions.</summary>
public sealed class AccessHoldersTests
{
    [Fact]
    public void The_lowest_shard_keeps_the_first_version_and_a_later_one_does_not_take_it_away()
    {
        Assert.Null(Keeper());
        Assert.Null(Keeper(Shard(1, ShardState.Joining)));
        Assert.Equal(2, Keeper(Shard(1, ShardState.Joining), Shard(3), Shard(2)));
        Assert.Equal(2, Keeper(Shard(1), Shard(2, version: 1), Shard(3)));
        Assert.Equal(2, Keeper(Shard(1), Shard(2, ShardState.Leaving, version: 1), Shard(3)));
        Assert.Equal(1, Keeper(Shard(1, ShardState.Leaving), Shard(2)));
    }

    [Fact]
    public void When_it_has_retired_the_next_one_finds_the_last_version_there()
    {
        ShardDescriptor[] shards = [Shard(1, ShardState.Retired, version: 7), Shard(2), Shard(3)];
        Assert.Equal((2, 1), (Keeper(shards), AccessHolders.NewestOf(shards)!.Shard.Value));
        shards = [shards[0], Shard(2, version: 7), Shard(3)];
        Assert.Equal(2, Keeper(shards));
        Assert.Null(AccessHolders.NewestOf([Shard(1), Shard(2)]));
    }

    private static int? Keeper(params ShardDescriptor[] shards) => AccessHolders.KeeperOf(shards)?.Shard.Value;

    private static ShardDescriptor Shard(int number, ShardState state = ShardState.Active, ulong version = 0) => new()
    {
        Key = new ShardKey(new ShardId(number), 9),
        Version = new DescriptorVersion(1, 1),
        State = state,
        AccessVersions = version == 0 ? [] : [version],
    };
}
