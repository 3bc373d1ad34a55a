using System.Buffers;
using Flotilla.Raft;
using Flotilla.Shards;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;
using Google.Protobuf;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Wire.Tests.Peers;

public sealed class PeerCodecTests
{
    [Fact, Slow]
    public void Every_frame_comes_back_as_it_was_sent()
    {
        var into = new PeerFrame();
        for (var seed = 0; seed < 5000; seed++)
        {
            var frame = new RandomFrames(seed).Frame();
            PeerCodec.Decode(new ReadOnlySequence<byte>(PeerCodec.ToProto(frame).ToByteArray()), into);
            Assert.Equal(FrameText.Of(frame), FrameText.Of(into));
        }
    }

    [Fact]
    public void A_node_of_a_cluster_with_many_long_names_can_introduce_itself()
    {
        var into = new PeerFrame();
        foreach (var (length, arrives) in new[] { (4096, true), (4097, false) })
        {
            var flags = new string('x', length);
            var frame = new PeerFrame { Hello = new RandomFrames(1).Hello() with { FirstFlags = flags } };
            PeerCodec.Decode(new ReadOnlySequence<byte>(PeerCodec.ToProto(frame).ToByteArray()), into);
            Assert.Equal(arrives ? flags : null, into.Hello!.FirstFlags);
        }
    }

    [Fact]
    public void A_question_to_join_and_its_answer_come_back_as_they_were_sent_and_nonsense_is_refused()
    {
        var request = new JoinRequestMessage(1, new NodeId("d"), new Incarnation(7));
        Assert.Equal(request, JoinCodec.FromProto(Proto.JoinRequest.Parser.ParseFrom(JoinCodec.ToProto(request).ToByteArray())));
        ClusterMember[] members = [new(new NodeId("a"), "h:1"), new(new NodeId("b"), "h:2")];
        var answer = new JoinAnswer(5, members, 3, 2, 9, [new(new NodeId("c"), "h:3")]) { Ring = 2 };
        var proto = JoinCodec.ToProto(answer);
        Assert.Equal(FrameText.Of(answer), FrameText.Of(JoinCodec.FromProto(Proto.JoinReply.Parser.ParseFrom(proto.ToByteArray()))));
        Assert.Throws<PeerFormatException>(() => JoinCodec.FromProto(new Proto.JoinRequest()));
        Assert.Throws<PeerFormatException>(() => JoinCodec.FromProto(new Proto.JoinReply()));
        Assert.Throws<PeerFormatException>(() => JoinCodec.FromProto(new Proto.JoinReply(proto) { Shards = 1001 }));
        Assert.Throws<PeerFormatException>(() => JoinCodec.FromProto(new Proto.JoinReply(proto) { Replicas = 0 }));
        Assert.Throws<PeerFormatException>(() => JoinCodec.FromProto(new Proto.JoinReply(proto) { ClusterId = 0 }));

        var reported = JoinCodec.ToProto(new AdoptRequestMessage(2, new NodeId("d"), new NodeId("a"), answer));
        var read = JoinCodec.FromProto(Proto.AdoptRequest.Parser.ParseFrom(reported.ToByteArray()));
        Assert.Equal(
            (2u, new NodeId("d"), new NodeId("a"), FrameText.Of(answer)),
            (read.Version, read.Node, read.Caller, FrameText.Of(read.Cluster)));
        Assert.Throws<PeerFormatException>(() => JoinCodec.FromProto(new Proto.AdoptRequest()));
        Assert.Throws<PeerFormatException>(() => JoinCodec.FromProto(new Proto.AdoptRequest(reported) { NodeId = "" }));
        Assert.Throws<PeerFormatException>(() => JoinCodec.FromProto(new Proto.AdoptRequest(reported) { Caller = new string('x', 256) }));
        Assert.Throws<PeerFormatException>(() => JoinCodec.FromProto(new Proto.AdoptRequest(reported) { Cluster = new Proto.JoinReply() }));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    [InlineData(5)]
    [InlineData(6)]
    [InlineData(7)]
    [InlineData(8)]
    public void Every_type_of_message_comes_back_as_it_was_sent(int kind)
    {
        for (var seed = 0; seed < 500; seed++)
        {
            var frame = new PeerFrame();
            frame.Messages.Add(new PeerEnvelope(new GroupId(7), new RandomFrames(seed).Message(kind)));
            Assert.Equal(FrameText.Of(frame.Messages[0].Message), FrameText.Of(Decode(PeerCodec.ToProto(frame)).Messages[0].Message));
        }
    }

    [Fact]
    public void Every_type_of_message_has_a_place_on_the_wire()
    {
        var types = typeof(Message).Assembly.GetTypes().Where(t => t.IsSubclassOf(typeof(Message))).ToHashSet();
        var drawn = Enumerable.Range(0, 14).Select(kind => new RandomFrames(1).Message(kind).GetType()).ToHashSet();
        Assert.True(
            types.SetEquals(drawn),
            $"these need a place in peer.proto, MessageCodec and RandomFrames: {string.Join(", ", types.Except(drawn))}");
        Assert.Equal(types.Count, Enum.GetValues<Proto.Envelope.MessageOneofCase>().Length - 1);
    }

    [Fact]
    public void What_is_decoded_keeps_nothing_of_the_buffer_that_it_came_in()
    {
        var frame = new RandomFrames(3).Frame();
        frame.Messages.Add(
            new PeerEnvelope(
                new GroupId(1),
                new AppendEntries(
                    new(1), default, default, [new Entry(new(1), new(1), EntryKind.Command, new byte[] { 1, 2, 3 })], default, 0)));
        var bytes = PeerCodec.ToProto(frame).ToByteArray();
        var into = new PeerFrame();
        PeerCodec.Decode(new ReadOnlySequence<byte>(bytes), into);
        var before = FrameText.Of(into);
        Array.Fill(bytes, (byte)0xee);
        Assert.Equal(before, FrameText.Of(into));
    }

    [Fact]
    public void Fields_of_a_later_version_are_passed_over()
    {
        var frame = new RandomFrames(4).Frame();
        byte[] later = [.. PeerCodec.ToProto(frame).ToByteArray(), 0xfa, 0x07, 2, 1, 2];
        var into = new PeerFrame();
        PeerCodec.Decode(new ReadOnlySequence<byte>(later), into);
        Assert.Equal(FrameText.Of(frame), FrameText.Of(into));
    }

    [Fact]
    public void A_message_about_a_move_needs_no_checksum_since_earlier_releases_send_none()
    {
        var frame = Decode(new Proto.PeerFrame { Handoffs = { new Proto.Handoff { Group = 1, Message = ByteString.CopyFrom(7) } } });
        Assert.Equal([7], Assert.Single(frame.Moves).Message.ToArray());
    }

    [Fact]
    public void A_gap_between_entries_is_the_senders_mistake()
    {
        var frame = new PeerFrame();
        frame.Messages.Add(
            new PeerEnvelope(
                new GroupId(1),
                new AppendEntries(new(2), new(5), new(1), [new Entry(new(7), new(2), EntryKind.Command, default)], default, 0)));
        Assert.Throws<ArgumentException>(() => PeerCodec.ToProto(frame));
    }

    [Fact]
    public void A_call_that_the_other_side_would_refuse_is_not_even_made()
    {
        var command = Command.Put("k"u8.ToArray(), default);
        Assert.Throws<ArgumentException>(() => CallRequest.Write(1, new(0), 0, 1000, command));
        Assert.Throws<ArgumentException>(() => CallRequest.Write(1, new(1), 16, 1000, command));
        Assert.Throws<ArgumentException>(() => CallRequest.Write(1, new(1), 0, 1000, default));
        Assert.Throws<ArgumentException>(() => CallRequest.Get(1, new(1), 0, 1000, default, false));
        Assert.All(Unsound(command), wrong => Assert.Throws<ArgumentException>(() => CallRequest.Write(1, new(1), 0, 1000, wrong)));
        Assert.Throws<ArgumentException>(() => CallRequest.ScanPage(1, new(1), 0, 1000, new ScanRequest(default, default, 0, 1000), false));
        Assert.Equal(1, CallRequest.Write(1, new(1), 0, -7, command).TimeoutMs);
        Assert.Equal(600_000, CallRequest.Write(1, new(1), 0, int.MaxValue, command).TimeoutMs);
    }

    private static Command[] Unsound(Command put)
    {
        var session = new SessionId(new(5), 0);
        return
        [
            put with { Kind = CommandKind.OpenSession },
            put with { WriteIdentity = new WriteIdentity.Opening() },
            put with { WriteIdentity = new WriteIdentity.Closing(session) },
            put with { WriteIdentity = new WriteIdentity.InSession(default, 1, 1) },
            put with { WriteIdentity = new WriteIdentity.InSession(session, 1, 2) },
            put with { WriteIdentity = new WriteIdentity.ByKey(default) },
            put with { WriteIdentity = new WriteIdentity.ByKey(new byte[256]) },
            put with { WriteIdentity = new WriteIdentity.SameWrite(default) },
            put with { WriteIdentity = new WriteIdentity.ByRegister(new Registers.RegisterName(new(1, 1, 1, 1), -1)) },
            Command.Increment("k"u8.ToArray(), 1) with { WriteIdentity = new WriteIdentity.NameWanted() },
            Command.CloseSession(default),
            Command.OpenSession() with { WriteIdentity = null },
        ];
    }

    [Theory]
    [InlineData("08 01 12 01 6B 1A 01 76 3A 0B 0A 02 08 05 10 E8 07 18 02 20 01", "a retry in a session")]
    [InlineData("08 05 12 01 6B 30 06 42 07 0A 02 69 64 10 E8 07", "an increment by key")]
    [InlineData("08 07", "an opening")]
    [InlineData("08 08 4A 04 08 05 10 03", "a closing")]
    public void Commands_that_take_effect_once_look_on_the_wire_as_they_always_did(string hex, string what)
    {
        var command = what switch
        {
            "a retry in a session" => Command.Put("k"u8.ToArray(), "v"u8.ToArray()) with
            {
                WriteIdentity = new WriteIdentity.InSession(new SessionId(new(5), 0), 1002, 1000, IsRetry: true),
            },
            "an increment by key" => Command.Increment("k"u8.ToArray(), 3) with
            {
                WriteIdentity = new WriteIdentity.ByKey("id"u8.ToArray(), new KeyTerms(1000, 0)),
            },
            "an opening" => Command.OpenSession(),
            _ => Command.CloseSession(new SessionId(new(5), 3)),
        };
        var frame = new PeerFrame();
        frame.Requests.Add(CallRequest.Write(1, new(1), 0, 1000, command));
        Assert.Equal(hex, string.Join(' ', PeerCodec.ToProto(frame).Requests[0].Command.ToByteArray().Select(b => $"{b:X2}")));
    }

    public static TheoryData<string> Malformed => [.. MalformedFrames.Keys];

    private static Dictionary<string, Proto.PeerFrame> MalformedFrames { get; } = new(StringComparer.Ordinal)
    {
        ["an envelope without a group"] = Envelope(new Proto.Envelope { TimeoutNow = new() }),
        ["an envelope without a message"] = Envelope(new Proto.Envelope { Group = 1 }),
        ["an entry of an unknown kind"] = Append(new Proto.AppendEntries { Entries = { new Proto.Entry { Kind = 3 } } }),
        ["an entry whose kind is out of range for a byte"] = Append(
            new Proto.AppendEntries { Entries = { new Proto.Entry { Kind = 256 } } }),
        ["an entry of a term above the leader's"] = Append(new Proto.AppendEntries { Entries = { new Proto.Entry { Term = 10 } } }),
        ["entries whose terms fall"] = Append(
            new Proto.AppendEntries { Entries = { new Proto.Entry { Term = 5 }, new Proto.Entry { Term = 4 } } }),
        ["an entry of a term below the one before it"] = Append(
            new Proto.AppendEntries { PrevLogTerm = 6, Entries = { new Proto.Entry { Term = 5 } } }),
        ["entries beyond the highest index"] = Append(
            new Proto.AppendEntries { PrevLogIndex = ulong.MaxValue, Entries = { new Proto.Entry { Term = 5 } } }),
        ["a known peer without a name"] = Envelope(
            new Proto.Envelope { Group = 1, RequestVoteReply = new() { Known = { new Proto.KnownPeer { Incarnation = 1 } } } }),
        ["a known peer without an incarnation"] = Envelope(
            new Proto.Envelope { Group = 1, RequestVoteReply = new() { Known = { new Proto.KnownPeer { Peer = "n1" } } } }),
        ["a hello without a name"] = new() { Hello = new() { ProtocolVersion = 1, Incarnation = 1 } },
        ["a hello with an endless name"] = new() { Hello = new() { ProtocolVersion = 1, Incarnation = 1, NodeId = new string('n', 256) } },
        ["a hello without an incarnation"] = new() { Hello = new() { ProtocolVersion = 1, NodeId = "n1" } },
        ["a hello without a version"] = new() { Hello = new() { Incarnation = 1, NodeId = "n1" } },
        ["a call that asks for nothing"] = new() { Requests = { new Proto.CallRequest { Shard = 1, TimeoutMs = 1 } } },
        ["a call to no shard"] = new()
        {
            Requests = { new Proto.CallRequest { TimeoutMs = 1, Get = new() { Key = ByteString.CopyFromUtf8("k") } } },
        },
        ["a call without time"] = new()
        {
            Requests = { new Proto.CallRequest { Shard = 1, Get = new() { Key = ByteString.CopyFromUtf8("k") } } },
        },
        ["a call that goes round and round"] = new()
        {
            Requests =
            {
                new Proto.CallRequest { Shard = 1, Hops = 16, TimeoutMs = 1, Get = new() { Key = ByteString.CopyFromUtf8("k") } },
            },
        },
        ["a get of nothing"] = new() { Requests = { new Proto.CallRequest { Shard = 1, TimeoutMs = 1, Get = new() } } },
        ["a stale write"] = new()
        {
            Requests =
            {
                new Proto.CallRequest
                {
                    Shard = 1,
                    TimeoutMs = 1,
                    Stale = true,
                    Command = new() { Kind = 1, Key = ByteString.CopyFromUtf8("k") },
                },
            },
        },
        ["a command of no kind"] = new()
        {
            Requests = { new Proto.CallRequest { Shard = 1, TimeoutMs = 1, Command = new() { Key = ByteString.CopyFromUtf8("k") } } },
        },
        ["a command of an unknown kind"] = new()
        {
            Requests =
            {
                new Proto.CallRequest { Shard = 1, TimeoutMs = 1, Command = new() { Kind = 17, Key = ByteString.CopyFromUtf8("k") } },
            },
        },
        ["a check that is in no atomic batch"] = Write(new() { Kind = 11, Key = ByteString.CopyFromUtf8("k") }),
        ["a command with a time to live beyond all time"] = new()
        {
            Requests =
            {
                new Proto.CallRequest
                {
                    Shard = 1,
                    TimeoutMs = 1,
                    Command = new() { Kind = 1, Key = ByteString.CopyFromUtf8("k"), TtlMs = ulong.MaxValue },
                },
            },
        },
        ["an opening with a key"] = Write(new() { Kind = 7, Key = ByteString.CopyFromUtf8("k") }),
        ["an opening within a session"] = Write(new() { Kind = 7, InSession = new() { Session = new() { Index = 1 } } }),
        ["a closing of no session"] = Write(new() { Kind = 8 }),
        ["a closing of a session at no place"] = Write(new() { Kind = 8, Closing = new() { Place = 1 } }),
        ["a closing with a value"] = Write(new() { Kind = 8, Value = ByteString.CopyFromUtf8("v"), Closing = new() { Index = 1 } }),
        ["a put that closes a session"] = Write(new() { Kind = 1, Key = ByteString.CopyFromUtf8("k"), Closing = new() { Index = 1 } }),
        ["a put in no session"] = Write(new() { Kind = 1, Key = ByteString.CopyFromUtf8("k"), InSession = new() { Mark = 1 } }),
        ["a sequence beyond 64 bits"] = Write(new()
        {
            Kind = 1,
            Key = ByteString.CopyFromUtf8("k"),
            InSession = new() { Session = new() { Index = 1 }, Mark = ulong.MaxValue, Ahead = 1 },
        }),
        ["the same write without a name"] = Write(new() { Kind = 1, Key = ByteString.CopyFromUtf8("k"), SameWrite = new() }),
        ["a named increment"] = Write(new() { Kind = 6, Key = ByteString.CopyFromUtf8("k"), Naming = new() }),
        ["a name that no clock issued"] = Write(
            new() { Kind = 1, Key = ByteString.CopyFromUtf8("k"), ByRegister = new() { Version = new() { Counter = 1UL << 63 } } }),
        ["a name that expires beyond all time"] = Write(new()
        {
            Kind = 1,
            Key = ByteString.CopyFromUtf8("k"),
            ByRegister = new() { Version = new() { Counter = 1 }, ExpiresAtMs = ulong.MaxValue },
        }),
        ["an empty idempotency key"] = Write(new() { Kind = 1, Key = ByteString.CopyFromUtf8("k"), ByKey = new() }),
        ["a long idempotency key"] = Write(
            new() { Kind = 1, Key = ByteString.CopyFromUtf8("k"), ByKey = new() { Key = ByteString.CopyFrom(new byte[256]) } }),
        ["an idempotency key that ends beyond all time"] = Write(new()
        {
            Kind = 1,
            Key = ByteString.CopyFromUtf8("k"),
            ByKey = new() { Key = ByteString.CopyFromUtf8("i"), UntilMs = ulong.MaxValue },
        }),
        ["an idempotency key beyond all time"] = Write(new()
        {
            Kind = 1,
            Key = ByteString.CopyFromUtf8("k"),
            ByKey = new() { Key = ByteString.CopyFromUtf8("i"), LifeMs = ulong.MaxValue },
        }),
        ["a scan without a limit"] = new()
        {
            Requests = { new Proto.CallRequest { Shard = 1, TimeoutMs = 1, Scan = new() { MaxBytes = 1 } } },
        },
        ["keys out of order"] = new()
        {
            Requests =
            {
                new Proto.CallRequest
                {
                    Shard = 1,
                    TimeoutMs = 1,
                    Scan = new() { MaxBytes = 1, Limit = 1, Keys = { ByteString.CopyFromUtf8("b"), ByteString.CopyFromUtf8("a") } },
                },
            },
        },
        ["an empty key among several"] = new()
        {
            Requests =
            {
                new Proto.CallRequest
                {
                    Shard = 1,
                    TimeoutMs = 1,
                    Scan = new() { MaxBytes = 1, Limit = 1, Keys = { ByteString.Empty, ByteString.CopyFromUtf8("a") } },
                },
            },
        },
        ["too many keys"] = new()
        {
            Requests =
            {
                new Proto.CallRequest
                {
                    Shard = 1,
                    TimeoutMs = 1,
                    Scan = new()
                    {
                        MaxBytes = 1,
                        Limit = 1,
                        Keys = { Enumerable.Range(0, 1001).Select(i => ByteString.CopyFromUtf8($"{i:D4}")) },
                    },
                },
            },
        },
        ["a scan for everything at once"] = new()
        {
            Requests = { new Proto.CallRequest { Shard = 1, TimeoutMs = 1, Scan = new() { MaxBytes = uint.MaxValue, Limit = 1 } } },
        },
        ["an answer that says nothing"] = new() { Replies = { new Proto.CallReply { Id = 1 } } },
        ["an answer with an unknown code"] = new() { Replies = { new Proto.CallReply { Id = 1, Result = new() { Code = 20 } } } },
        ["an answer in an unknown mode"] = new() { Replies = { new Proto.CallReply { Id = 1, Mode = 6, Result = new() } } },
        ["a page out of order"] = new()
        {
            Replies =
            {
                new Proto.CallReply
                {
                    Id = 1,
                    Page = new()
                    {
                        Records =
                        {
                            new Proto.Record { Key = ByteString.CopyFromUtf8("b") },
                            new Proto.Record { Key = ByteString.CopyFromUtf8("a") },
                        },
                    },
                },
            },
        },
        ["a question whether to be quiet without a boot number"] = Envelope(
            new Proto.Envelope { Group = 1, GoQuiet = new() { Index = 1 } }),
        ["a question whether to be quiet of a loop beyond all loops"] = Envelope(
            new Proto.Envelope { Group = 1, GoQuiet = new() { Boot = 1, Loop = PeerFrame.MaxLoops } }),
        ["a heartbeat of a loop beyond all loops"] = new() { Heartbeats = { new Proto.NodeHeartbeat { Loop = PeerFrame.MaxLoops } } },
        ["a message of a register for no group"] = new() { Registers = { new Proto.Register { Message = ByteString.CopyFromUtf8("m") } } },
        ["an empty message of a register"] = new() { Registers = { new Proto.Register { Group = 1 } } },
        ["a message of a register without bounds"] = new()
        {
            Registers = { new Proto.Register { Group = 1, Message = ByteString.CopyFrom(new byte[PeerFrame.MaxRegisterBytes + 1]) } },
        },
        ["a publication of an unknown kind"] = new() { Publications = { new Proto.Publication { Number = 1, Kind = 11 } } },
        ["a publication without bounds"] = new()
        {
            Publications = { new Proto.Publication { Message = ByteString.CopyFrom(new byte[PeerFrame.MaxPublicationBytes + 1]) } },
        },
        ["a damaged message about a move"] = new()
        {
            Handoffs = { new Proto.Handoff { Group = 1, Message = ByteString.CopyFromUtf8("chunk"), Crc = 1 } },
        },
        ["empty gossip"] = new() { Gossip = { ByteString.Empty } },
        ["gossip without bounds"] = new() { Gossip = { ByteString.CopyFrom(new byte[PeerFrame.MaxGossipBytes + 1]) } },
    };

    [Theory]
    [MemberData(nameof(Malformed))]
    public void What_no_correct_peer_sends_is_refused(string what) =>
        Assert.Throws<PeerFormatException>(() => Decode(MalformedFrames[what]));

    private static Proto.PeerFrame Envelope(Proto.Envelope envelope) => new() { Messages = { envelope } };

    private static Proto.PeerFrame Append(Proto.AppendEntries append) =>
        Envelope(new Proto.Envelope { Group = 1, Term = 9, AppendEntries = append });

    private static Proto.PeerFrame Write(Proto.Command command) =>
        new() { Requests = { new Proto.CallRequest { Shard = 1, TimeoutMs = 1, Command = command } } };

    private static PeerFrame Decode(Proto.PeerFrame proto)
    {
        var into = new PeerFrame();
        PeerCodec.Decode(new ReadOnlySequence<byte>(proto.ToByteArray()), into);
        return into;
    }
}
