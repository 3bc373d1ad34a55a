using Flotilla.Node.Cluster;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node.Tests.Parts;

/// <summary>How a process handles the users and permissions that it receives.</summary>
public sealed class KnownAccessTests
{
    private readonly KnownAccess _known = new();

    [Fact]
    public void No_version_is_certain_only_after_a_leader_has_told_of_its_shard()
    {
        Assert.Equal((0UL, false), Present);
        _known.Learn([Shard(1, index: 0)], AccessPages.Empty, knowsAllShards: true);
        Assert.Equal((0UL, false), Present);
        _known.Learn([Shard(2, index: 5)], AccessPages.Empty, knowsAllShards: false);
        Assert.Equal((0UL, false), Present);
        Assert.Null(_known.Keeper);
        var before = _known.State;
        _known.Learn([Shard(1, index: 5), Shard(2, index: 5)], AccessPages.Empty, knowsAllShards: true);
        Assert.Equal((0UL, true), Present);
        Assert.True(before.Superseded.IsCancellationRequested);
        Assert.Equal(1, _known.Keeper!.Shard.Value);
    }

    [Fact]
    public void The_version_never_goes_back_unless_the_data_was_of_another_process()
    {
        _known.Learn([Shard(1, version: 7)], AccessPages.Empty, knowsAllShards: true);
        var state = _known.State;
        _known.Learn([Shard(1, version: 6)], AccessPages.Empty, knowsAllShards: true);
        _known.Learn([], AccessPages.Empty, knowsAllShards: false);
        Assert.Same(state, _known.State);
        Assert.False(state.Superseded.IsCancellationRequested);

        // A shard that was recovered without its last entries gets the newest version from here.
        Assert.True(_known.IsKept is false);
        _known.Forget();
        Assert.Same(state, _known.State);
        _known.Learn([Shard(1, version: 3)], AccessPages.Empty, knowsAllShards: true);
        Assert.Equal((3UL, true), Present);
        Assert.True(state.Superseded.IsCancellationRequested);
    }

    [Fact]
    public void A_retired_shard_must_stay_until_another_one_has_its_last_version()
    {
        var retired = Shard(1, version: 7) with { State = ShardState.Retired };
        _known.Learn([retired, Shard(2)], AccessPages.Empty, knowsAllShards: true);
        Assert.Equal((7UL, 2, false), (_known.State.Version, _known.Keeper!.Shard.Value, _known.IsKept));
        _known.Learn([retired, Shard(2, version: 7)], AccessPages.Empty, knowsAllShards: true);
        Assert.True(_known.IsKept);
    }

    [Fact]
    public void A_new_version_counts_once_all_its_pages_are_here()
    {
        var (one, two) = (AccessPage.Of(1, 1, [1]), AccessPage.Of(2, 1, [2]));
        var shard = Shard(1) with { FormatLevel = DescriptorCodec.AccessPagesLevel, AccessVersions = [0, 1, 1] };
        _known.Learn([shard], AccessPages.Empty.With([one]), knowsAllShards: true);
        Assert.Equal((0UL, false), Present);
        _known.Learn([shard], AccessPages.Empty.With([one, two]), knowsAllShards: true);
        Assert.Equal((2UL, true), Present);
        Assert.True(_known.IsKept);

        // The newer page of a log that was lost stays until the keeper has taken it over.
        _known.Learn([shard], AccessPages.Empty.With([one, AccessPage.Of(2, 5, [5])]), knowsAllShards: true);
        Assert.Equal((6UL, true), Present);
        Assert.False(_known.IsKept);
    }

    private (ulong Version, bool IsKnown) Present => (_known.State.Version, _known.State.IsKnown);

    private static AccessPages UsersAt(ulong version) =>
        version == 0 ? AccessPages.Empty : AccessPages.Empty.With([AccessPage.Of(0, version, [(byte)version])]);

    private static ShardDescriptor Shard(int number, ulong version = 0, ulong index = 1) => new()
    {
        Key = new ShardKey(new ShardId(number), 9),
        Version = new DescriptorVersion(1, index),
        State = ShardState.Active,
        Access = UsersAt(version),
        AccessVersions = UsersAt(version).Versions,
    };
}
