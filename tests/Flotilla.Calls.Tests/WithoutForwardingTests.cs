using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Calls.Tests;

/// <summary>The responses to a client that wants to contact the leader itself (<c>forward=false</c>).</summary>
public sealed class WithoutForwardingTests
{
    private static readonly NodeId[] Voters = [new("n1"), new("n2"), new("n3")];

    [Theory]
    [InlineData("n1", "n1 n3", ResultCode.NotLeader)]
    [InlineData("n1", "n3", ResultCode.NotLeader)] // It may serve others, or the two elect another one.
    [InlineData("n1", "", ResultCode.NoQuorum)]
    [InlineData("", "", ResultCode.NoQuorum)]
    [InlineData("", "n1 n3", ResultCode.NoQuorum)]
    public void Only_a_leader_that_may_still_lead_is_named(string leader, string reached, ResultCode expected)
    {
        foreach (var isWrite in new[] { false, true })
        {
            var outcome = Request(new Known(leader, reached, []), isWrite);
            Assert.Equal(expected, outcome.Code);
            Assert.Equal(expected == ResultCode.NotLeader ? leader : "", outcome.Leader.IsNone ? "" : outcome.Leader.Value);
        }
    }

    [Fact]
    public void A_new_shard_that_lacks_a_node_names_it()
    {
        var outcome = Request(new Known("", "n1", [new("n3")]), isWrite: true);
        Assert.Equal(ResultCode.NoQuorum, outcome.Code);
        Assert.Contains("first contact with node n3", outcome.Detail, StringComparison.Ordinal);
    }

    [Fact]
    public void In_a_register_mode_a_voter_that_answers_is_named_and_without_one_there_is_no_quorum()
    {
        var known = new Known("", "n1", []) { Self = new("r1"), EpochVoters = Voters };
        Assert.Equal(
            (ResultCode.NotLeader, Voters[0]), Request(known, isWrite: false) is var reported ? (reported.Code, reported.Leader) : default);
        Assert.Equal(ResultCode.NoQuorum, Request(new Known("", "", []) { Self = new("r1"), EpochVoters = Voters }, isWrite: false).Code);
    }

    private static Outcome Request(Known known, bool isWrite)
    {
        var (now, targets) = (new Instant(0), new Targets(known));
        var command = isWrite ? Command.Put("k"u8.ToArray(), "v"u8.ToArray()) : Command.Get("k"u8.ToArray());
        var request = new ReplicaRequest(command, default, Stale: false, Forward: false, now.PlusMs(5000));
        ClientCall call =
            isWrite ? new WriteCall(new Sessions.SessionBook(targets, 5000, 1), in request) : new ReadCall(targets, in request);
        Assert.Equal(Step.Done, call.Next(now)); // At once: such a client can ask another node.
        return call.Outcome;
    }

    private sealed class Known(string leader, string reached, IReadOnlyList<NodeId> awaited) : ICluster, IRoute
    {
        public NodeId Self { get; init; } = new("n2");

        public object? News => null;

        public ShardId Shard => new(1);

        public GroupId Group => new(1);

        public (NodeId Node, object? News) Leader => (leader.Length == 0 ? default : new NodeId(leader), null);

        public IReadOnlyList<NodeId> Voters => WithoutForwardingTests.Voters;

        public ShardMode Mode => ShardMode.Raft;

        public IReadOnlyList<NodeId>? InSync => null;

        public IReadOnlyList<NodeId> EpochVoters { get; init; } = [];

        public bool IsHere => Self.Value == "n2";

        public bool ReadsHere => IsHere;

        public IReadOnlyList<NodeId> Awaited => awaited;

        public IRoute? Of(ReadOnlySpan<byte> key) => this;

        public IRoute? Of(ShardId shard) => this;

        public bool Reaches(NodeId node) => reached.Split(' ').Contains(node.Value);

        public bool IsSuspect(NodeId node) => false;
    }
}
