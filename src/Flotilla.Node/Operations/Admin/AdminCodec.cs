using System.Collections.Frozen;
using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Drivers.Recovery;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Protos;
using Google.Protobuf;
using CallReply = Flotilla.Wire.Peers.CallReply;
using Term = Flotilla.Raft.Term;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Converts administrative requests and replies to and from their messages on the wire. Released nodes use one message for all requests
/// and one for all replies, so a field or code means something else in each of them. Only this class knows these meanings.
/// </summary>
internal static class AdminCodec
{
    /// <summary>A row for each request: its number, how to write it, how to read it, and how to read a reply with more fields.</summary>
    private static readonly Row[] Rows =
    [
        Row.Of<AddMember>(
            ChangeKind.AddMember,
            static request => new() { NodeId = request.Node.Value, Address = request.Address ?? "" },
            static wire => new(NodeOf(wire), AddressOf(wire)),
            ReadMember),
        Row.Of<AdmitNode>(
            ChangeKind.AdmitNode,
            static request => new() { NodeId = request.Node.Value, Address = request.Address ?? "" },
            static wire => new(NodeOf(wire), AddressOf(wire)),
            ReadMember),
        Row.Of<RemoveMember>(
            ChangeKind.RemoveMember,
            static request => new() { NodeId = request.Node.Value, Incarnation = request.Directory.Value, Force = request.AtOnce },
            static wire => new(NodeOf(wire), new Incarnation(wire.Incarnation), wire.Force),
            ReadMember),
        Row.Of<InspectMember>(
            ChangeKind.Inspect,
            static request => new() { NodeId = request.Node.Value },
            static wire => new(NodeOf(wire)),
            static (code, _, wire) => new InspectionReply(IsMember: code != ChangeCode.Done, new Incarnation(wire.Incarnation))),
        Row.Of<TransferLeadership>(
            ChangeKind.Transfer,
            static request => new() { NodeId = request.Target.Value ?? "" },
            static wire => new(NodeOf(wire))),
        Row.Of<TakeSnapshot>(
            ChangeKind.Snapshot,
            static request => new() { Index = request.UpTo?.Value ?? 0 },
            static wire => new(wire.Index == 0 ? null : new LogIndex(wire.Index)),
            static (code, detail, wire) => new SnapshotReply(code, detail, new LogIndex(wire.Index))),
        Row.Of<CreateShard>(
            ChangeKind.CreateShard,
            static request => new() { NodeId = request.Node.Value },
            static wire => new(NodeOf(wire))),
        Row.Of<RetireShard>(ChangeKind.RetireShard, static _ => new(), static _ => new()),
        Row.Of<SetMode>(
            ChangeKind.SetMode,
            static request => new() { Mode = (uint)request.Mode, Force = request.Force },
            static wire => new((ShardMode)wire.Mode, wire.Force)),
        Row.Of<RenewEpoch>(
            ChangeKind.RenewEpoch,
            static request => new() { Index = request.Epoch.Value },
            static wire => new(new RegisterEpoch(wire.Index))),
        Row.Of<SurveyReplica>(ChangeKind.Survey, static _ => new(), static _ => new(), ReadSurvey),
        Row.Of<BecomeOnlyVoter>(
            ChangeKind.Recover,
            static request => new() { NodeId = request.Node.Value },
            static wire => new(NodeOf(wire))),
        Row.Of<RaiseLevel>(
            ChangeKind.RaiseLevel,
            static request => new() { Level = (uint)request.Target },
            static wire => new((int)wire.Level)),
        Row.Of<SetRing>(
            ChangeKind.SetRing,
            static request => request.IsPaused is { } isPaused
                ? new() { Ring = (uint)(request.Version ?? 0), Paused = isPaused }
                : new() { Ring = (uint)(request.Version ?? 0) },
            static wire => new(wire.Ring == 0 ? null : (int)wire.Ring, wire.HasPaused ? wire.Paused : null),
            static (code, detail, wire) =>
                wire.Index == 0 ? new AdminReply(code, detail) : new RingAppliedReply(code, detail, new LogIndex(wire.Index))),
        Row.Of<SetAccess>(
            ChangeKind.SetAccess,
            static request => new() { AccessVersion = request.BasedOn, Access = UnsafeByteOperations.UnsafeWrap(request.Pages) },
            static wire => new(wire.AccessVersion, wire.Access.Memory),
            ReadAccess),
        Row.Of<ConfirmAccess>(ChangeKind.ConfirmAccess, static _ => new(), static _ => new(), ReadAccess),
        Row.Of<RenewVersions>(
            ChangeKind.RenewVersions,
            static request => new() { Index = request.RenewalId, Above = request.Above },
            static wire => new(wire.Index, wire.Above)),
        Row.Of<GrantCopy>(
            ChangeKind.GrantCopy,
            static request =>
                new() { NodeId = request.Node.Value, Incarnation = request.Directory.Value, Index = (ulong)request.BelievedReplicas },
            static wire => new(NodeOf(wire), new Incarnation(wire.Incarnation), (int)Math.Min(wire.Index, int.MaxValue))),
        Row.Of<ConfirmRemoval>(
            ChangeKind.ConfirmRemoval,
            static request => new() { NodeId = request.Node.Value, Incarnation = request.Directory.Value },
            static wire => new(NodeOf(wire), new Incarnation(wire.Incarnation)),
            ReadRemovalVerdict),
        Row.Of<FollowQuotas>(
            ChangeKind.FollowQuotas,
            static request => new() { Index = request.Version },
            static wire => new(wire.Index)),
        Row.Of<NoteReads>(
            ChangeKind.NoteReads,
            static request => new() { Reads = UnsafeByteOperations.UnsafeWrap(request.KeyHashes) },
            static wire => new(wire.Reads.Memory)),
        Row.Of<SurveySlots>(
            ChangeKind.SurveySlots,
            static _ => new(),
            static _ => new(),
            static (_, _, wire) => new HoldingsReply([.. wire.Holdings.Select(static bytes => SlotHoldingsCodec.Decode(bytes.Memory))])),
        Row.Of<BeginRepair>(ChangeKind.BeginRepair, static _ => new(), static _ => new()),
        Row.Of<DiscardShard>(ChangeKind.DiscardShard, static _ => new(), static _ => new()),
    ];

    private static readonly FrozenDictionary<Type, Row> ByType = Rows.ToFrozenDictionary(static row => row.Type);
    private static readonly FrozenDictionary<uint, Row> ByKind = Rows.ToFrozenDictionary(static row => (uint)row.Kind);

    private delegate AdminReply ReplyReader(ChangeCode code, string? detail, ChangeResult wire);

    /// <summary>Writes a request.</summary>
    public static ShardChange Encode(AdminRequest request)
    {
        var row = ByType[request.GetType()];
        var wire = row.Write(request);
        wire.Kind = (uint)row.Kind;
        return wire;
    }

    /// <summary>Reads a request, whose fields the stream has already validated.</summary>
    public static AdminRequest Decode(ShardChange wire) => ByKind[wire.Kind].Read(wire);

    /// <summary>Writes a reply, along with the shard's leader as far as this node knows it.</summary>
    public static CallReply EncodeReply(AdminReply reply, NodeId leader)
    {
        ChangeResult wire = reply switch
        {
            MemberReply member => new() { Incarnation = member.Directory.Value },
            InspectionReply inspection => new() { Incarnation = inspection.Directory.Value },
            SnapshotReply snapshot => new() { Index = snapshot.UpTo.Value },
            RingAppliedReply ring => new() { Index = ring.LastApplied.Value },
            AccessReply access => new() { AccessVersion = access.Version },
            SurveyReply survey => new() { Index = survey.LastIndex.Value, Term = survey.LastTerm.Value },
            RemovalVerdictReply removal => new() { Index = removal.CommitIndex.Value, Term = removal.Term.Value },
            HoldingsReply node =>
                new() { Holdings = { node.Replicas.Select(static replica => ByteString.CopyFrom(SlotHoldingsCodec.Encode(replica))) } },
            _ when reply.GetType() == typeof(AdminReply) => new(),
            _ => throw new ArgumentException($"The codec can't write the fields of {reply.GetType().Name}.", nameof(reply)),
        };
        wire.Code = (uint)(reply switch
        {
            InspectionReply { IsMember: true } => ChangeCode.UnderWay,
            SurveyReply survey => CodeOf(survey.State),
            RemovalVerdictReply removal => CodeOf(removal.Verdict),
            _ => reply.Code,
        });

        var detail = reply.Detail;
        if (reply.Code == ChangeCode.NotLeader)
        {
            // On the wire, NotLeader with a text means that the request may have run, and without a text that it has not.
            detail = reply.MayHaveRun ? AdminReply.LoopTimedOut.Detail : null;
        }

        return new CallReply(0, default, null, leader, null, detail) { Change = wire };
    }

    /// <summary>Reads the reply to a request. Returns null if the receiver does not know the shard.</summary>
    public static AdminReply? DecodeReply(AdminRequest request, in CallReply reply)
    {
        if (reply.Change is not { } wire)
        {
            return null;
        }

        var code = (ChangeCode)wire.Code;
        if (code == ChangeCode.NotLeader)
        {
            return reply.Detail is null ? AdminReply.NotLeader : AdminReply.LoopTimedOut;
        }

        return ByType[request.GetType()].ReadReply?.Invoke(code, reply.Detail, wire) ?? new AdminReply(code, reply.Detail);
    }

    private static NodeId NodeOf(ShardChange wire) => wire.NodeId.Length == 0 ? default : new NodeId(wire.NodeId);

    private static string? AddressOf(ShardChange wire) => wire.Address.Length == 0 ? null : wire.Address;

    private static MemberReply ReadMember(ChangeCode code, string? detail, ChangeResult wire) =>
        new(code, detail, new Incarnation(wire.Incarnation));

    private static AccessReply ReadAccess(ChangeCode code, string? detail, ChangeResult wire) => new(code, detail, wire.AccessVersion);

    private static SurveyReply ReadSurvey(ChangeCode code, string? detail, ChangeResult wire)
    {
        var state = Enum.GetValues<SurveyedState>().FirstOrDefault(state => CodeOf(state) == code, SurveyedState.Starting);
        return new SurveyReply(state, new LogIndex(wire.Index), new Term(wire.Term), detail);
    }

    private static RemovalVerdictReply ReadRemovalVerdict(ChangeCode code, string? detail, ChangeResult wire)
    {
        var verdict = Enum.GetValues<RemovalVerdict>().FirstOrDefault(verdict => CodeOf(verdict) == code, RemovalVerdict.Wait);
        return new RemovalVerdictReply(verdict, new Term(wire.Term), new LogIndex(wire.Index));
    }

    // The wire has no field for a surveyed state or a removal verdict, so each is sent as a code, whatever that code means elsewhere.
    private static ChangeCode CodeOf(SurveyedState state) => state switch
    {
        SurveyedState.Leaderless => ChangeCode.Done,
        SurveyedState.LacksJointMajority => ChangeCode.UnderWay,
        SurveyedState.HasLeader => ChangeCode.Busy,
        SurveyedState.Unusable => ChangeCode.Refused,
        _ => ChangeCode.Unreachable,
    };

    private static ChangeCode CodeOf(RemovalVerdict verdict) => verdict switch
    {
        RemovalVerdict.Delete => ChangeCode.Done,
        RemovalVerdict.Keep => ChangeCode.Refused,
        _ => ChangeCode.NotReady,
    };

    private sealed record Row(
        ChangeKind Kind, Type Type, Func<AdminRequest, ShardChange> Write, Func<ShardChange, AdminRequest> Read, ReplyReader? ReadReply)
    {
        public static Row Of<T>(ChangeKind kind, Func<T, ShardChange> write, Func<ShardChange, T> read, ReplyReader? readReply = null)
            where T : AdminRequest =>
            new(kind, typeof(T), request => write((T)request), read, readReply);
    }
}
