using System.Buffers;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Wire.Peers.Reports;
using Google.Protobuf;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Wire.Peers;

/// <summary>
/// Encodes and decodes the frames of <c>peer.proto</c>. Encoding does not copy payloads, keys and values, so their bytes must not
/// change until the frame is sent. Decoding copies them once, and checks everything. An invalid frame throws a
/// <see cref="PeerFormatException"/>, so later code need not check again.
/// <para>A <i>frame</i> is everything that one node sends to another at once. A <i>handoff</i> is a message about a move of slots between
/// shards, a <i>register</i> message replicates a write of a leaderless mode, and a <i>publication</i> belongs to pub/sub.</para>
/// </summary>
public static class PeerCodec
{
    /// <summary>The method of the stream between nodes.</summary>
    public const string StreamPath = "/flotilla.peer.v1.Peer/Stream";

    // Drops unknown fields of later versions. Keeping them could take many times the memory of the frame.
    private static readonly MessageParser<Proto.PeerFrame> Parser = Proto.PeerFrame.Parser.WithDiscardUnknownFields(true);

    /// <summary>Encodes a frame, for <see cref="Rpc.RpcDuplex.Write"/>.</summary>
    public static Proto.PeerFrame ToProto(PeerFrame frame) => Fill(new Proto.PeerFrame(), frame);

    /// <summary>Writes a frame through a protobuf message that the caller reuses. The message holds no payload afterwards.</summary>
    public static void Write(PeerFrame frame, Proto.PeerFrame reused, Rpc.RpcDuplex to)
    {
        to.Write(Fill(reused, frame));
        reused.Messages.Clear();
        reused.Requests.Clear();
        reused.Replies.Clear();
        reused.Gossip.Clear();
        reused.Handoffs.Clear();
        reused.Heartbeats.Clear();
        reused.Registers.Clear();
        reused.Publications.Clear();
    }

    private static Proto.PeerFrame Fill(Proto.PeerFrame proto, PeerFrame frame)
    {
        proto.ClusterId = frame.ClusterId;
        proto.MemoryPercent = frame.MemoryPercent;
        proto.MemoryBudget = frame.MemoryBudget;
        proto.DiskSpace = frame.DiskSpace;
        proto.ReplicaSpace = frame.ReplicaSpace;
        proto.LoopLagMs = frame.LoopLagMs;
        proto.Ping = frame.Ping;
        proto.Pong = frame.Pong;
        proto.ClockMs = frame.ClockMs;
        proto.ReportFrom = frame.ReportFrom;
        proto.Report = frame.Report is { } report ? ReportCodec.ToProto(report) : null;
        proto.Hello = frame.Hello is { } hello ? HelloCodec.ToProto(hello) : null;
        foreach (var envelope in frame.Messages)
        {
            proto.Messages.Add(MessageCodec.ToProto(envelope));
        }

        foreach (var request in frame.Requests)
        {
            proto.Requests.Add(CallCodec.ToProto(request));
        }

        foreach (var reply in frame.Replies)
        {
            proto.Replies.Add(CallCodec.ToProto(reply));
        }

        foreach (var gossip in frame.Gossip)
        {
            proto.Gossip.Add(UnsafeByteOperations.UnsafeWrap(gossip));
        }

        foreach (var move in frame.Moves)
        {
            proto.Handoffs.Add(new Proto.Handoff
            {
                Group = move.Group.Value,
                Message = UnsafeByteOperations.UnsafeWrap(move.Message),
                PassOn = move.PassOn,
                Crc = Crc32C.Compute(0, move.Message.Span),
            });
        }

        foreach (var loop in frame.Heartbeats)
        {
            proto.Heartbeats.Add(new Proto.NodeHeartbeat { Loop = loop });
        }

        foreach (var register in frame.Registers)
        {
            proto.Registers.Add(
                new Proto.Register { Group = register.Group.Value, Message = UnsafeByteOperations.UnsafeWrap(register.Message) });
        }

        foreach (var publication in frame.Publications)
        {
            proto.Publications.Add(new Proto.Publication
            {
                Number = publication.Number,
                Kind = (uint)publication.Kind,
                Channel = UnsafeByteOperations.UnsafeWrap(publication.Channel),
                Message = UnsafeByteOperations.UnsafeWrap(publication.Message),
                QuietMs = publication.QuietMs,
            });
        }

        return proto;
    }

    /// <summary>
    /// Decodes a frame into <paramref name="into"/> and replaces its contents. The result does not refer to
    /// <paramref name="bytes"/>.
    /// </summary>
    /// <exception cref="PeerFormatException">The frame is invalid. <paramref name="into"/> may contain a part of it and must be
    /// cleared.</exception>
    public static void Decode(in ReadOnlySequence<byte> bytes, PeerFrame into)
    {
        ArgumentNullException.ThrowIfNull(into);
        into.Clear();
        FrameBudget.Check(bytes);
        Proto.PeerFrame proto;
        try
        {
            proto = Parser.ParseFrom(bytes);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // Catches more than InvalidProtocolBufferException: fuzzing met an IndexOutOfRangeException in the library's parser.
            throw new PeerFormatException($"not a peer frame: {e.Message}", e);
        }

        into.ClusterId = proto.ClusterId;
        into.MemoryPercent = proto.MemoryPercent;
        into.MemoryBudget = proto.MemoryBudget;
        into.DiskSpace = proto.DiskSpace;
        into.ReplicaSpace = proto.ReplicaSpace;
        into.LoopLagMs = proto.LoopLagMs;
        into.Ping = proto.Ping;
        into.Pong = proto.Pong;
        into.ClockMs = proto.ClockMs;
        into.ReportFrom = proto.ReportFrom;
        into.Report = proto.Report is { } report ? ReportCodec.FromProto(report) : null;
        into.Hello = proto.Hello is { } hello ? HelloCodec.FromProto(hello) : null;
        foreach (var envelope in proto.Messages)
        {
            into.Messages.Add(MessageCodec.FromProto(envelope));
        }

        foreach (var request in proto.Requests)
        {
            into.Requests.Add(CallCodec.FromProto(request));
        }

        foreach (var reply in proto.Replies)
        {
            into.Replies.Add(CallCodec.FromProto(reply));
        }

        foreach (var gossip in proto.Gossip)
        {
            // Only the length is checked here. The gossip code opens the sealed message and checks the rest.
            Check.That(gossip.Length is > 0 and <= PeerFrame.MaxGossipBytes, "a message of gossip is empty or too long");
            into.Gossip.Add(gossip.Memory);
        }

        foreach (var move in proto.Handoffs)
        {
            Check.That(move.Group != 0 && move.Message.Length > 0, "a message about a move is for no group, or empty");
            Check.That(!move.HasCrc || move.Crc == Crc32C.Compute(0, move.Message.Span), "a message about a move is damaged");
            into.Moves.Add(new MoveEnvelope(new GroupId(move.Group), move.Message.Memory, move.PassOn));
        }

        foreach (var heartbeat in proto.Heartbeats)
        {
            Check.That(heartbeat.Loop < PeerFrame.MaxLoops, "a heartbeat is of a loop that no node has");
            into.Heartbeats.Add(heartbeat.Loop);
        }

        foreach (var register in proto.Registers)
        {
            Check.That(
                register.Group != 0 && register.Message.Length is > 0 and <= PeerFrame.MaxRegisterBytes,
                "a message of a register is for no group, empty or too long");
            into.Registers.Add(new RegisterEnvelope(new GroupId(register.Group), register.Message.Memory));
        }

        foreach (var publication in proto.Publications)
        {
            Check.That(publication.Kind <= (uint)PublicationKind.Skipped, "a publication is of an unknown kind");
            var length = (long)publication.Channel.Length + publication.Message.Length;
            Check.That(length <= PeerFrame.MaxPublicationBytes, "a publication is too long");
            into.Publications.Add(new Publication(
                publication.Number, (PublicationKind)publication.Kind, publication.Channel.Memory, publication.Message.Memory)
            {
                QuietMs = publication.QuietMs,
            });
        }
    }
}
