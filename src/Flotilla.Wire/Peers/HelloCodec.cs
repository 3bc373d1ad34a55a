using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Proto = Flotilla.Wire.Protos;

namespace Flotilla.Wire.Peers;

/// <summary>
/// Converts a <see cref="Hello"/> to and from protobuf. It is the handshake of a stream between two processes: each side's first frame
/// says who it is, and which format levels (versions of the data formats) it can read.
/// </summary>
internal static class HelloCodec
{
    public static Proto.Hello ToProto(Hello hello) => new()
    {
        ProtocolVersion = hello.Version,
        NodeId = hello.Node.Value,
        Incarnation = hello.Incarnation.Value,
        BootNumber = hello.BootNumber,
        ClusterId = hello.ClusterId,
        HttpAddress = hello.Http ?? "",
        RpcAddress = hello.Rpc ?? "",
        IsRouter = hello.IsRouter,
        OnlyShard = (uint)(hello.OnlyShard?.Value ?? 0),
        OldestLevel = (uint)hello.Release.Oldest,
        NewestLevel = (uint)hello.Release.Newest,
        Release = hello.Release.Name,
        ProcessId = hello.Process,
        AssignedBootstrapId = hello.AssignedBootstrapId,
        HasJoined = hello.HasJoined,
        MaxStreams = hello.MaxStreams > 1 ? (uint)hello.MaxStreams : 0,
        StreamNumber = (uint)hello.StreamNumber,
        ConnectionNumber = hello.ConnectionNumber,

        // Flags that are too long are left out. They only serve to explain an error, and the receiver would refuse the whole hello.
        FirstFlags = hello.FirstFlags is { Length: <= Check.MaxTextChars } flags ? flags : "",
    };

    public static Hello FromProto(Proto.Hello proto)
    {
        Check.That(proto.ProtocolVersion != 0, "a hello has no protocol version");
        Check.That(proto.IsRouter || proto.Incarnation != 0, "a node's hello has no incarnation");
        return new Hello(
            proto.ProtocolVersion, Check.Node(proto.NodeId), new Incarnation(proto.Incarnation), proto.BootNumber,
            proto.ClusterId, Check.Optional(proto.HttpAddress), Check.Optional(proto.RpcAddress), proto.IsRouter)
        {
            OnlyShard = proto.OnlyShard == 0
                ? null
                : new ShardId(Check.Between(proto.OnlyShard, 1, DescriptorCodec.MaxShard, "the number of a shard is out of range")),
            Release = ReleaseOf(proto.OldestLevel, proto.NewestLevel, proto.Release),
            Process = proto.ProcessId,
            AssignedBootstrapId = proto.AssignedBootstrapId,
            HasJoined = proto.HasJoined,
            MaxStreams = (int)Math.Clamp(proto.MaxStreams, 1, PeerFrame.MaxLoops),
            StreamNumber = Check.Between(proto.StreamNumber, 0, (int)PeerFrame.MaxLoops, "the number of a stream is out of range"),
            ConnectionNumber = proto.ConnectionNumber,
            FirstFlags = Check.Optional(proto.FirstFlags, Check.MaxTextChars),
        };
    }

    /// <summary>
    /// Reads the format levels of a peer. A peer that names none runs a release from before format levels. The levels of later
    /// releases may be higher than any known here.
    /// </summary>
    public static Release ReleaseOf(uint oldest, uint newest, string name)
    {
        // A level that the peer does not name arrives as 0.
        var oldestLevel = Math.Max(oldest, FormatLevel.First);
        var newestLevel = Math.Max(newest, oldestLevel);
        return new Release(
            Check.Optional(name) ?? Release.BeforeLevels.Name,
            Check.Between(oldestLevel, FormatLevel.First, FormatLevel.Max, "a format level is out of range"),
            Check.Between(newestLevel, FormatLevel.First, FormatLevel.Max, "a format level is out of range"));
    }
}
