using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Epochs;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Epochs;

/// <summary>
/// A node with an empty disk is a member again. Its log contains old epochs, whose voter was another directory under the same name.
/// </summary>
public sealed class ReplacedDirectoryTests
{
    private static readonly NodeId N1 = new("n1");
    private static readonly NodeId N3 = new("n3");
    private static readonly ShardGenesis Genesis = new(new ShardId(1), new GroupId(7), [N1, new NodeId("n2"), N3], AllSlots)
    {
        Mode = ShardMode.Quorum,
    };

    [Theory]
    [Trait("Hazard", "17")]
    [InlineData(103, ResultCode.NotLeader)] // Another directory was the member, and this one lacks the data that it stored.
    [InlineData(203, null)] // This directory was the member: the epoch opens, and the call waits until its milestone is durable.
    public void An_epoch_is_served_only_by_the_directory_that_was_the_member_at_its_open(ulong named, ResultCode? answer)
    {
        var self = new Incarnation(203);
        var clock = new ClockReading(new Instant(1_000_000), 1_700_000_000_000);
        var replica = new Replica(Genesis, N3, self, new ReplicaOptions(), RaftRecovery.Empty, 1, clock);
        var members = new Configuration([Voter("n1", 101), Voter("n2", 102), Voter("n3", named)]).AtLevel(FormatLevel.Newest);
        Entry[] entries =
        [
            new(new LogIndex(1), new Term(1), EntryKind.NoOp, default),
            new(new LogIndex(2), new Term(1), EntryKind.Configuration, ConfigurationCodec.Encode(members)),
            new(
                new LogIndex(3), new Term(1), EntryKind.Command,
                EpochStepCodec.Encode(new EpochStep.Open(RegisterKind.Quorum, ["n1", "n2", "n3"]), new LogIndex(2))),
        ];

        // The leader already has a later configuration, in which this directory is the member. The entries end before it.
        replica.Receive(
            N1, new Incarnation(101), new AppendEntries(new Term(1), LogIndex.Zero, Term.Zero, entries, new LogIndex(3), 1, self), clock);
        _ = replica.Flush(clock);
        Assert.Equal(new LogIndex(3), replica.LastApplied);
        Assert.Equal(new RegisterEpoch(3), replica.Registers.Epoch.Epoch);

        replica.Admission.Get(new RequestId(1), B("k"), stale: false, clock.Now.PlusMs(5000), clock);
        var output = replica.Flush(clock);
        Assert.Equal(answer, output.Replies.Select(static r => (ResultCode?)r.Result.Code).SingleOrDefault());
        Assert.Equal(answer is null ? 1 : 0, replica.Admission.Count);
    }

    private static Member Voter(string node, ulong incarnation) => new(new NodeId(node), Suffrage.Voter, new Incarnation(incarnation), "");
}
