using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Wire.Peers;

/// <summary>
/// Converts Raft messages between replicas to and from protobuf, and validates them. An <i>envelope</i> holds one message, its Raft group,
/// and the fields that all kinds of messages have, such as the term.
/// </summary>
internal static class MessageCodec
{
    private static readonly Proto.TimeoutNow TimeoutNow = new();
    private static readonly Proto.EmptyRequest EmptyRequest = new();

    public static Proto.Envelope ToProto(in PeerEnvelope envelope)
    {
        var message = envelope.Message;
        var proto = new Proto.Envelope
        {
            Group = envelope.Group.Value,
            Term = message.Term.Value,
            Registers = message.Registers,
            Applied = message.Checksum.Index.Value,
            Checksum = message.Checksum.Value,
            Compared = message.Comparison.Index.Value,
            Agreement = (uint)message.Comparison.Agreement,
            Lease = message.Lease.Microseconds,
        };
        if (message.Promise is { Incarnation.IsNone: false } promise)
        {
            proto.Promise = new Proto.Promise
            {
                Incarnation = promise.Incarnation.Value,
                Term = promise.Term.Value,
                Index = promise.Index.Value,
                Registers = promise.Registers,
            };
        }

        // This is an expression, because only then does the compiler check that every message has an arm.
        _ = message switch
        {
            AppendEntries m => (object)(proto.AppendEntries = ToProto(m)),
            AppendEntriesReply m => proto.AppendEntriesReply = new Proto.AppendEntriesReply
            {
                Success = m.Success,
                MatchIndex = m.MatchIndex.Value,
                ConflictIndex = m.ConflictIndex.Value,
                ConflictTerm = m.ConflictTerm.Value,
                RejectedIndex = m.RejectedIndex.Value,
                Round = m.Round,
                NoSpace = m.NoSpace,
            },
            InstallSnapshot m => proto.InstallSnapshot = ToProto(m),
            InstallSnapshotReply m => proto.InstallSnapshotReply = new Proto.InstallSnapshotReply
            {
                Id = m.Id,
                NextOffset = (ulong)m.NextOffset,
                IsRefused = m.IsRefused,
                LacksChunks = m.LacksChunks,
                MatchIndex = m.MatchIndex.Value,
            },
            NotMember m => proto.NotMember = new Proto.NotMember { ConfigurationIndex = m.ConfigurationIndex.Value },
            RequestVote m => proto.RequestVote = new Proto.RequestVote
            {
                PreVote = m.PreVote,
                LastLogIndex = m.LastLogIndex.Value,
                LastLogTerm = m.LastLogTerm.Value,
                Transfer = m.Transfer,
            },
            RequestVoteReply m => proto.RequestVoteReply = ToProto(m),
            Raft.TimeoutNow => proto.TimeoutNow = TimeoutNow,
            ReadIndexRequest m => proto.ReadIndexRequest = new Proto.ReadIndexRequest { Id = m.Id },
            ReadIndexReply m => proto.ReadIndexReply = new Proto.ReadIndexReply { Id = m.Id, Ok = m.Ok, Index = m.Index.Value },
            Raft.EmptyRequest => proto.EmptyRequest = EmptyRequest,
            EmptyReply m => proto.EmptyReply = new Proto.EmptyReply { Empty = m.Empty, Begun = m.Begun, Stored = m.Stored.Value },
            GoQuiet m => proto.GoQuiet = new Proto.GoQuiet { Index = m.Index.Value, Boot = m.Boot, Loop = m.Loop, Question = m.Question },
            GoQuietReply m => proto.GoQuietReply = new Proto.GoQuietReply { Question = m.Question, Agrees = m.Agrees },
        };
        return proto;
    }

    public static PeerEnvelope FromProto(Proto.Envelope proto)
    {
        Check.That(proto.Group != 0, "a message names no group");
        Check.That(proto.Agreement <= (uint)Agreement.Conflicts, "a comparison has no result that is known here");
        var group = new GroupId(proto.Group);
        var term = new Term(proto.Term);
        var promise = proto.Promise is { } promised
            ? new Promise(new(promised.Incarnation), new(promised.Term), new(promised.Index), promised.Registers)
            : default;
        var checksum = new Checksum(new LogIndex(proto.Applied), proto.Checksum);
        var comparison = new Comparison(new LogIndex(proto.Compared), (Agreement)proto.Agreement);
        if (proto.AppendEntriesReply is { } reply)
        {
            // A leader gets this reply for each round of reads. So it is built in one allocation, without the "with" copy below.
            var appendReply = new AppendEntriesReply(
                term, reply.Success, new(reply.MatchIndex), new(reply.ConflictIndex), new(reply.ConflictTerm), new(reply.RejectedIndex),
                reply.Round, reply.NoSpace)
            {
                Promise = promise,
                Registers = proto.Registers,
                Checksum = checksum,
                Comparison = comparison,
                Lease = new(proto.Lease),
            };
            return new PeerEnvelope(group, appendReply);
        }

        Message message = proto.MessageCase switch
        {
            Proto.Envelope.MessageOneofCase.AppendEntries => FromProto(term, proto.AppendEntries),
            Proto.Envelope.MessageOneofCase.NotMember => new NotMember(term, new(proto.NotMember.ConfigurationIndex)),
            Proto.Envelope.MessageOneofCase.InstallSnapshot => FromProto(term, proto.InstallSnapshot),
            Proto.Envelope.MessageOneofCase.InstallSnapshotReply =>
                new InstallSnapshotReply(
                    term,
                    proto.InstallSnapshotReply.Id,
                    Check.NonNegative(proto.InstallSnapshotReply.NextOffset),
                    new(proto.InstallSnapshotReply.MatchIndex))
                {
                    IsRefused = proto.InstallSnapshotReply.IsRefused,
                    LacksChunks = proto.InstallSnapshotReply.LacksChunks,
                },
            Proto.Envelope.MessageOneofCase.RequestVote => new RequestVote(
                term,
                proto.RequestVote.PreVote,
                new(proto.RequestVote.LastLogIndex),
                new(proto.RequestVote.LastLogTerm),
                proto.RequestVote.Transfer),
            Proto.Envelope.MessageOneofCase.RequestVoteReply => FromProto(term, proto.RequestVoteReply),
            Proto.Envelope.MessageOneofCase.TimeoutNow => new TimeoutNow(term),
            Proto.Envelope.MessageOneofCase.ReadIndexRequest => new ReadIndexRequest(term, proto.ReadIndexRequest.Id),
            Proto.Envelope.MessageOneofCase.ReadIndexReply =>
                new ReadIndexReply(term, proto.ReadIndexReply.Id, proto.ReadIndexReply.Ok, new(proto.ReadIndexReply.Index)),
            Proto.Envelope.MessageOneofCase.EmptyRequest => new EmptyRequest(term),
            Proto.Envelope.MessageOneofCase.EmptyReply =>
                new EmptyReply(term, proto.EmptyReply.Empty, proto.EmptyReply.Begun, new(proto.EmptyReply.Stored)),
            Proto.Envelope.MessageOneofCase.GoQuiet => FromProto(term, proto.GoQuiet),
            Proto.Envelope.MessageOneofCase.GoQuietReply => new GoQuietReply(term, proto.GoQuietReply.Question, proto.GoQuietReply.Agrees),
            _ => throw new PeerFormatException("an envelope holds no message that is known here"),
        };
        var withCommonFields = message with
        {
            Promise = promise,
            Registers = proto.Registers,
            Checksum = checksum,
            Comparison = comparison,
            Lease = new(proto.Lease),
        };
        return new PeerEnvelope(group, withCommonFields);
    }

    private static GoQuiet FromProto(Term term, Proto.GoQuiet proto)
    {
        Check.That(proto.Boot > 0 && proto.Loop < PeerFrame.MaxLoops, "a question whether to be quiet names no loop that could be");
        return new GoQuiet(term, new(proto.Index), proto.Boot, proto.Loop, proto.Question);
    }

    private static Proto.AppendEntries ToProto(AppendEntries message)
    {
        var proto = new Proto.AppendEntries
        {
            PrevLogIndex = message.PrevLogIndex.Value,
            PrevLogTerm = message.PrevLogTerm.Value,
            LeaderCommit = message.LeaderCommit.Value,
            Round = message.Round,
            ReceiverIncarnation = message.ReceiverIncarnation.Value,
            Leader = message.Leader.Value ?? "",
            Met = message.Met.Value,
            Held = message.Held.Value,
        };
        foreach (var next in message.Route)
        {
            proto.Route.Add(next.Value);
        }

        var entries = message.Entries;
        var index = message.PrevLogIndex;
        for (var i = 0; i < entries.Count; i++)
        {
            var entry = entries[i];
            index = index.Next;
            if (entry.Index != index)
            {
                // The message contains no indexes, so the receiver would give an entry after a gap the wrong index.
                throw new ArgumentException($"entry {entry.Index} stands where {index} belongs", nameof(message));
            }

            proto.Entries.Add(new Proto.Entry { Term = entry.Term.Value, Kind = (uint)entry.Kind, Payload = Check.Wrap(entry.Payload) });
        }

        return proto;
    }

    private static AppendEntries FromProto(Term term, Proto.AppendEntries proto)
    {
        var count = proto.Entries.Count;
        Check.That(proto.PrevLogIndex <= ulong.MaxValue - (ulong)count, "entries run over the highest index");
        var entries = count == 0 ? [] : new Entry[count];
        var previousTerm = proto.PrevLogTerm;
        for (var i = 0; i < count; i++)
        {
            var entry = proto.Entries[i];
            Check.That(entry.Kind <= (uint)EntryKind.Configuration, "an entry is of no kind that is known here");

            // Terms never decrease along a log, and none is above the leader's (Raft paper, section 5.3).
            Check.That(entry.Term >= previousTerm && entry.Term <= term.Value, "the terms of entries are out of order");
            previousTerm = entry.Term;
            entries[i] = new Entry(
                new LogIndex(proto.PrevLogIndex + 1 + (ulong)i), new Term(entry.Term), (EntryKind)entry.Kind, entry.Payload.Memory);
        }

        return new AppendEntries(
            term, new(proto.PrevLogIndex), new(proto.PrevLogTerm), entries, new(proto.LeaderCommit), proto.Round,
            new Incarnation(proto.ReceiverIncarnation), Check.NodeOrNone(proto.Leader))
        {
            Route = RouteOf(proto),
            Met = new Incarnation(proto.Met),
            Held = new LogIndex(proto.Held),
        };
    }

    private static NodeId[] RouteOf(Proto.AppendEntries proto)
    {
        Check.That(proto.Route.Count <= Raft.Membership.Configuration.MaxMembers, "a route is longer than a shard has members");
        var route = proto.Route.Count == 0 ? [] : new NodeId[proto.Route.Count];
        for (var i = 0; i < route.Length; i++)
        {
            route[i] = Check.Node(proto.Route[i]);
        }

        return route;
    }

    private static Proto.InstallSnapshot ToProto(InstallSnapshot message) => new()
    {
        Index = message.Snapshot.Index.Value,
        LastTerm = message.Snapshot.Term.Value,
        Id = message.Snapshot.Id,
        IsStream = true,
        IsUrgent = message.IsUrgent,
        TotalBytes = (ulong)message.Snapshot.Bytes,
        Offset = (ulong)message.Offset,
        Data = Check.Wrap(message.Data),
        Crc = message.Crc,
        ReceiverIncarnation = message.ReceiverIncarnation.Value,
    };

    private static InstallSnapshot FromProto(Term term, Proto.InstallSnapshot proto)
    {
        var totalBytes = Check.NonNegative(proto.TotalBytes);
        Check.That(proto.Index > 0 && proto.LastTerm > 0 && proto.LastTerm <= term.Value, "a snapshot's last entry cannot be");
        Check.That(proto.IsStream, "a snapshot is not a stream");
        var snapshot = new SnapshotMeta(new(proto.Index), new(proto.LastTerm), proto.Id, totalBytes);
        return new InstallSnapshot(
            term, snapshot, Check.NonNegative(proto.Offset), proto.Data.Memory, proto.Crc, new Incarnation(proto.ReceiverIncarnation))
        {
            IsUrgent = proto.IsUrgent,
        };
    }

    private static Proto.RequestVoteReply ToProto(RequestVoteReply message)
    {
        var proto = new Proto.RequestVoteReply { PreVote = message.PreVote, Granted = message.Granted };
        foreach (var known in message.Known)
        {
            proto.Known.Add(new Proto.KnownPeer
            {
                Peer = known.Peer.Value,
                Incarnation = known.Incarnation.Value,
                ReportedEmpty = known.ReportedEmpty,
            });
        }

        return proto;
    }

    private static RequestVoteReply FromProto(Term term, Proto.RequestVoteReply proto)
    {
        var known = proto.Known.Count == 0 ? [] : new KnownPeer[proto.Known.Count];
        for (var i = 0; i < known.Length; i++)
        {
            var peer = proto.Known[i];
            Check.That(peer.Incarnation != 0, "a known peer has no incarnation");
            known[i] = new KnownPeer(Check.Node(peer.Peer), new Incarnation(peer.Incarnation), peer.ReportedEmpty);
        }

        return new RequestVoteReply(term, proto.PreVote, proto.Granted, known);
    }
}
