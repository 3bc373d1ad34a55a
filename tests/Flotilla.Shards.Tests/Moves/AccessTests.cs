using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Image;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>The document of users and permissions in a shard's log.</summary>
public sealed class AccessTests
{
    private readonly LogOf _log = new();

    private (ulong Version, string Document) Present => (_log.Machine.Ownership.AccessVersion, Text(_log.Machine.Ownership.Access.Write()));

    [Fact]
    public void Only_a_later_version_replaces_the_document()
    {
        Assert.True(Set(1, "one"));
        Assert.False(Set(1, "another one"));
        Assert.False(Set(0, "none"));
        Assert.Equal((1UL, "one"), Present);
        Assert.True(Set(2, "two"));
        Assert.False(Set(1, "one"));
        Assert.Equal((2UL, "two"), Present);

        // A copy from a retired shard may be many versions later.
        Assert.True(Set(40, "forty"));
        Assert.Equal((40UL, "forty"), Present);
    }

    [Fact]
    public void A_replica_can_tell_what_became_of_a_change()
    {
        var ownership = _log.Machine.Ownership;
        Assert.Null(ownership.HadAccess(0, B("")));
        Assert.Null(ownership.HadAccess(1, B("1")));
        for (var version = 1UL; version <= 20; version++)
        {
            Assert.True(Set(version, $"{version}"));
        }

        Assert.Equal((true, false), (ownership.HadAccess(20, B("20")), ownership.HadAccess(20, B("21"))));
        Assert.Equal((true, false), (ownership.HadAccess(5, B("5")), ownership.HadAccess(5, B("6"))));
        Assert.Null(ownership.HadAccess(4, B("4")));
        Assert.Null(ownership.HadAccess(21, B("21")));
        var restored = Images.Restored(_log.Machine).Ownership;
        Assert.Equal((true, null), (restored.HadAccess(20, B("20")), restored.HadAccess(19, B("19"))));
    }

    [Fact]
    public void A_retired_shard_keeps_its_last_version_for_good()
    {
        var log = new LogOf(new Data.BTree(), []);
        Assert.True(log.Step(0, new ShardLogEntry.SetAccess(3, B("three"))));
        Assert.True(log.Step(0, new ShardLogEntry.SetState(ShardState.Leaving)));
        Assert.True(log.Step(0, new ShardLogEntry.SetAccess(4, B("four"))));
        Assert.True(log.Step(0, new ShardLogEntry.SetState(ShardState.Retired)));
        Assert.False(log.Step(0, new ShardLogEntry.SetAccess(5, B("five"))));
        Assert.Equal(4UL, log.Machine.Ownership.AccessVersion);
    }

    [Fact]
    public void It_changes_during_an_epoch_and_log_time_does_not_advance()
    {
        _log.Apply(1000, Command.Put(B("k"), B("v"), ttlMs: 500));
        _log.Opened();
        Assert.True(Set(1, "one", stampMs: 9000));
        Assert.False(Set(1, "late", stampMs: 9000));
        Assert.False(_log.Step(9000, new ShardLogEntry.SetRing(Ring.Newest, IsPaused: true)));
        Assert.Equal((1UL, "one"), Present);
        Assert.Equal((1000L, "v"), (_log.Machine.LogTimeMs, _log.Get("k")));
        var restored = Images.Restored(_log.Machine);
        Assert.Equal(_log.Machine.StateDigest(), restored.StateDigest());
        Assert.Equal("one", Text(restored.Ownership.Access.Write()));

        _log.Ended(ShardMode.Raft, _log.Value("k", "w", 1));
        Assert.Equal((1UL, "one"), Present);
        Assert.True(Set(2, "two"));
    }

    [Fact]
    public void A_change_replaces_its_pages_and_of_two_from_one_version_the_second_has_no_effect()
    {
        Assert.True(Set(7, "one")); // page 0, as before format level 6
        Assert.True(Set(9, Pages((3, 1, "three"), (5, 1, "five"))));
        Assert.False(Set(10, Pages((5, 1, "late")))); // of version 8, which never was
        Assert.False(Set(9, Pages((3, 2, "late"), (4, 1, "four"))));
        Assert.False(Set(10, Pages((3, 1, "z"), (4, 1, "four")))); // The sum is right, and page 3 was changed by another one.
        Assert.True(Set(10, Pages((3, 2, "3"))));
        Assert.False(Set(10, Pages((5, 2, "late")))); // of version 9, too
        Assert.False(Set(11, "one")); // A document without pages would end the others.
        Assert.Equal([7UL, 0, 0, 2, 0, 1], _log.Machine.Ownership.Access.Versions);
        var restored = Images.Restored(_log.Machine);
        Assert.Equal(_log.Machine.StateDigest(), restored.StateDigest());
        Assert.Equal("3", Text(restored.Ownership.Access[3]!.Content));

        var ownership = _log.Machine.Ownership;
        Assert.True(ownership.HadAccess(9, Pages((3, 1, "three"), (5, 1, "five")).Span));
        Assert.False(ownership.HadAccess(8, Pages((3, 1, "three")).Span));
        Assert.Null(restored.Ownership.HadAccess(10, Pages((3, 2, "3")).Span));
    }

    [Theory]
    [InlineData("FF")]
    [InlineData("FF01")]
    [InlineData("FF0203010001")]
    [InlineData("FF0203010005010001")]
    [InlineData("FF0103000100")]
    [InlineData("FF01810201")]
    [InlineData("FF0103010001")]
    public void A_malformed_change_has_no_effect(string hex)
    {
        Assert.False(Set(1, Convert.FromHexString(hex)));
        Assert.Equal(0UL, Present.Version);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Images_hold_the_document_whatever_the_ring(bool isPaused)
    {
        var without = _log.Machine.Ownership.Encoded;
        if (isPaused)
        {
            Assert.True(_log.Step(0, new ShardLogEntry.SetRing(Ring.Newest, IsPaused: true)));
        }

        Assert.True(Set(300, new string('x', DescriptorCodec.MaxAccess)));
        var restored = Images.Restored(_log.Machine);
        Assert.Equal(_log.Machine.StateDigest(), restored.StateDigest());
        Assert.Equal((300UL, DescriptorCodec.MaxAccess), (restored.Ownership.AccessVersion, restored.Ownership.Access.Write().Length));
        Assert.Equal(isPaused, restored.Ownership.IsPaused);

        // The fields are at the end, so images of earlier releases are read as before.
        Assert.Equal(without, _log.Machine.Ownership.Encoded[..without.Length]);
        Assert.Equal(0UL, OwnershipCodec.Decode(without, _log.Machine.Ownership.Slots, Shards.Image.ImageFormat.Version).AccessVersion);
    }

    [Theory]
    [InlineData(ShardMode.Raft)]
    [InlineData(ShardMode.Quorum)]
    [InlineData(ShardMode.Async)]
    public void A_leader_proposes_it_in_every_mode(ShardMode mode)
    {
        var fleet = Fleet.Led(3, mode: mode);
        if (mode != ShardMode.Raft)
        {
            fleet.Until(() => Array.TrueForAll(fleet.Nodes, static node => node.Replica!.Registers.EpochVoters.Count > 0));
        }

        var epoch = fleet.Leader.Replica!.Registers.Epoch.Epoch;
        for (var version = 1UL; version <= 3; version++)
        {
            Assert.True(fleet.Leader.Replica.Moves.Propose(new ShardLogEntry.SetAccess(version, B($"{version}"))));
            fleet.Step(fleet.Leader);
            fleet.Until(() => Array.TrueForAll(fleet.Nodes, node => node.Replica!.Ownership.AccessVersion == version));
        }

        Assert.Equal(epoch, fleet.Leader.Replica.Registers.Epoch.Epoch);
        Assert.False(fleet.Nodes.First(node => node != fleet.Leader).Replica!.Moves.Propose(new ShardLogEntry.SetAccess(4, B("4"))));
    }

    private static ReadOnlyMemory<byte> Pages(params (int Number, ulong Version, string Content)[] pages) =>
        AccessPages.Write([.. pages.Select(static page => AccessPage.Of(page.Number, page.Version, B(page.Content)))]);

    private bool Set(ulong version, string document, long stampMs = 0) => Set(version, B(document), stampMs);

    private bool Set(ulong version, ReadOnlyMemory<byte> change, long stampMs = 0) =>
        _log.Step(stampMs, new ShardLogEntry.SetAccess(version, change));
}
