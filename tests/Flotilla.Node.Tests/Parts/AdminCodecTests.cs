using Flotilla.Node.Gateways.Backups;
using Flotilla.Node.Operations.Admin;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Google.Protobuf;
using ChangeResult = Flotilla.Wire.Protos.ChangeResult;
using ShardChange = Flotilla.Wire.Protos.ShardChange;

namespace Flotilla.Node.Tests.Parts;

/// <summary>Administrative requests and replies have the fields and codes on the wire that released nodes send and expect.</summary>
public sealed class AdminCodecTests
{
    private static readonly NodeId N4 = new("n4");
    private static readonly Incarnation Directory = new(77);
    private static readonly byte[] Bytes = [1, 2, 3];

    private static readonly (AdminRequest Request, ShardChange Wire)[] Requests =
    [
        (new AddMember(N4, "db4:1"), new() { Kind = 1, NodeId = "n4", Address = "db4:1" }),
        (new RemoveMember(N4, Directory, AtOnce: true), new() { Kind = 2, NodeId = "n4", Incarnation = 77, Force = true }),
        (new InspectMember(N4), new() { Kind = 3, NodeId = "n4" }),
        (new TransferLeadership(N4), new() { Kind = 4, NodeId = "n4" }),
        (new TransferLeadership(Target: default), new() { Kind = 4 }),
        (new TakeSnapshot(UpTo: null), new() { Kind = 5 }),
        (new TakeSnapshot(new LogIndex(9)), new() { Kind = 5, Index = 9 }),
        (new CreateShard(N4), new() { Kind = 6, NodeId = "n4" }),
        (new RetireShard(), new() { Kind = 7 }),
        (new SetMode(ShardMode.Async, Force: true), new() { Kind = 8, Mode = 5, Force = true }),
        (new RenewEpoch(new RegisterEpoch(9)), new() { Kind = 9, Index = 9 }),
        (new SurveyReplica(), new() { Kind = 10 }),
        (new BecomeOnlyVoter(N4), new() { Kind = 11, NodeId = "n4" }),
        (new RaiseLevel(9), new() { Kind = 12, Level = 9 }),
        (new SetRing(2, IsPaused: null), new() { Kind = 13, Ring = 2 }),
        (new SetRing(Version: null, IsPaused: false), new() { Kind = 13, Paused = false }),
        (new SetAccess(9, Bytes), new() { Kind = 14, AccessVersion = 9, Access = ByteString.CopyFrom(Bytes) }),
        (new ConfirmAccess(), new() { Kind = 15 }),
        (new RenewVersions(RenewalId: 9, Above: 3), new() { Kind = 16, Index = 9, Above = 3 }),
        (new AdmitNode(N4, Address: null), new() { Kind = 24, NodeId = "n4" }),
        (new GrantCopy(N4, Directory, BelievedReplicas: 9), new() { Kind = 25, NodeId = "n4", Incarnation = 77, Index = 9 }),
        (new ConfirmRemoval(N4, Directory), new() { Kind = 26, NodeId = "n4", Incarnation = 77 }),
        (new FollowQuotas(9), new() { Kind = 27, Index = 9 }),
        (new NoteReads(Bytes), new() { Kind = 28, Reads = ByteString.CopyFrom(Bytes) }),
        (new SurveySlots(), new() { Kind = 29 }),
        (new BeginRepair(), new() { Kind = 30 }),
        (new DiscardShard(), new() { Kind = 31 }),
    ];

    private static readonly (AdminRequest Request, AdminReply Reply, ChangeResult Wire)[] Replies =
    [
        (new RetireShard(), new AdminReply(ChangeCode.UnderWay, "leaving"), new() { Code = 1 }),
        (new InspectMember(N4), new InspectionReply(IsMember: true, Directory), new() { Code = 1, Incarnation = 77 }),
        (new InspectMember(N4), new InspectionReply(IsMember: false, default), new()),
        (new AddMember(N4, null), new MemberReply(ChangeCode.UnderWay, null, Directory), new() { Code = 1, Incarnation = 77 }),
        (new TakeSnapshot(UpTo: null), new SnapshotReply(ChangeCode.Done, null, new LogIndex(9)), new() { Index = 9 }),
        (new SetRing(2, null), new AdminReply(ChangeCode.UnderWay), new() { Code = 1 }),
        (new SetRing(2, null), new RingAppliedReply(ChangeCode.UnderWay, null, new LogIndex(9)), new() { Code = 1, Index = 9 }),
        (new ConfirmAccess(), new AccessReply(ChangeCode.Done, null, 9), new() { AccessVersion = 9 }),
        Surveyed(SurveyedState.Leaderless, code: 0),
        Surveyed(SurveyedState.LacksJointMajority, code: 1),
        Surveyed(SurveyedState.HasLeader, code: 4),
        Surveyed(SurveyedState.Starting, code: 8),
        Surveyed(SurveyedState.Unusable, code: 11),
        Judged(RemovalVerdict.Delete, code: 0),
        Judged(RemovalVerdict.Wait, code: 3),
        Judged(RemovalVerdict.Keep, code: 11),
    ];

    [Fact]
    public void Requests_are_written_and_read_as_in_the_releases() => Assert.All(Requests, static pair =>
    {
        Assert.Equal(pair.Wire, AdminCodec.Encode(pair.Request));
        var read = AdminCodec.Decode(pair.Wire);
        Assert.IsType(pair.Request.GetType(), read);
        Assert.Equal(pair.Wire, AdminCodec.Encode(read));
    });

    [Fact]
    public void Replies_are_written_and_read_as_in_the_releases() => Assert.All(Replies, static row =>
    {
        var encoded = AdminCodec.EncodeReply(row.Reply, leader: N4);
        Assert.Equal(row.Wire, encoded.Change);
        Assert.Equal(row.Reply, AdminCodec.DecodeReply(row.Request, encoded));
    });

    [Fact]
    public void Every_kind_on_the_wire_has_a_handler() => Assert.All(Enum.GetValues<ChangeKind>(), static kind =>
    {
        var call = CallRequest.ChangeOf(1, new ShardId(1), 1000, new() { Kind = (uint)kind });
        var encodedAgain = BackupStepRequest.Decode(call)?.Encode(call.Shard, 1000).Change
            ?? Array.Find(Requests, pair => pair.Request.GetType() == AdminCodec.Decode(call.Change!).GetType()).Wire;
        Assert.Equal((uint)kind, encodedAgain?.Kind);
    });

    [Fact]
    public void Every_request_is_among_the_examples() => Assert.Equal(
        typeof(AdminRequest).Assembly.GetTypes()
            .Where(static type => !type.IsAbstract && type.IsAssignableTo(typeof(AdminRequest))).ToHashSet(),
        Requests.Select(static pair => pair.Request.GetType()).ToHashSet());

    [Theory, Trait("Hazard", "113"), InlineData(null, false), InlineData("any text of any release", true)]
    public void On_the_wire_only_a_text_says_that_a_node_which_does_not_lead_may_have_run_the_request(string? text, bool mayHaveRun)
    {
        var received = new CallReply(1, default, null, default, null, text) { Change = new() { Code = (uint)ChangeCode.NotLeader } };
        Assert.Equal(mayHaveRun, AdminCodec.DecodeReply(new RetireShard(), received)?.MayHaveRun);

        var sent = AdminCodec.EncodeReply(new AdminReply(ChangeCode.NotLeader, "reworded") { MayHaveRun = mayHaveRun }, N4);
        Assert.Equal(mayHaveRun, sent.Detail is not null);
    }

    private static (AdminRequest, AdminReply, ChangeResult) Surveyed(SurveyedState state, uint code) =>
        (new SurveyReplica(), new SurveyReply(state, new LogIndex(9), new Term(3), null), new() { Code = code, Index = 9, Term = 3 });

    private static (AdminRequest, AdminReply, ChangeResult) Judged(RemovalVerdict verdict, uint code) => (
        new ConfirmRemoval(N4, Directory),
        new RemovalVerdictReply(verdict, new Term(3), new LogIndex(9)),
        new() { Code = code, Index = 9, Term = 3 });
}
