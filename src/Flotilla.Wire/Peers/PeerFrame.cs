using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Shards.Requests;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Wire.Peers;

/// <summary>
/// Everything that a node sends to another one at once, for all shards (docs/internals/wire.md). A frame is filled, written, cleared and
/// used again. Not thread-safe.
/// <para><i>Register messages</i> replicate the writes of the modes <c>quorum</c> and <c>async</c>, which bypass Raft. A <i>register
/// epoch</i> is a period that a shard spends in such a mode. A <i>loop</i> is one of a node's event loops.</para>
/// </summary>
public sealed class PeerFrame
{
    /// <summary>
    /// The protocol version; a peer with another one is refused. Each version added something that a peer must not ignore:
    /// 2: commands carry a name, so that retries take effect once.
    /// 3: gossip carries descriptors.
    /// 4: idempotency keys may have an end time.
    /// 5: slots move between shards.
    /// 6: quiet groups, with heartbeats of nodes in place of their own.
    /// 7: mode chain passes entries on; an older peer would take the sender for the leader.
    /// 8: several keys are read together; an older peer would return others.
    /// 9: register messages, and retries of register writes; an older peer would execute a retry as a second write.
    /// </summary>
    public const uint ProtocolVersion = 9;

    /// <summary>The number of loops of a node is below this.</summary>
    public const uint MaxLoops = 1024;

    /// <summary>The longest gossip message, in bytes.</summary>
    public const int MaxGossipBytes = 1 << 20;

    /// <summary>
    /// The longest register message, in bytes: a batch and one more value, which may be as long as a frame of 16 MiB allows.
    /// </summary>
    public const int MaxRegisterBytes = 12 << 20;

    /// <summary>The longest published message with its channel, in bytes.</summary>
    public const int MaxPublicationBytes = 12 << 20;

    /// <summary>The sender's cluster; 0 if it has none yet. Frames of another cluster are refused.</summary>
    public ulong ClusterId { get; set; }

    /// <summary>Describes the sender; only in the first frame of each direction.</summary>
    public Hello? Hello { get; set; }

    /// <summary>Raft messages between replicas, in the order in which they were sent.</summary>
    public List<PeerEnvelope> Messages { get; } = [];

    /// <summary>Forwarded requests of clients.</summary>
    public List<CallRequest> Requests { get; } = [];

    /// <summary>Replies to forwarded requests.</summary>
    public List<CallReply> Replies { get; } = [];

    /// <summary>Gossip messages with checksums; at most <see cref="MaxGossipBytes"/> each.</summary>
    public List<ReadOnlyMemory<byte>> Gossip { get; } = [];

    /// <summary>Messages between the leaders of two shards about moves of slots.</summary>
    public List<MoveEnvelope> Moves { get; } = [];

    /// <summary>
    /// The sender's loops for which this frame is a heartbeat (<see cref="Raft.Quiet.Pulse.Loop"/>); below <see cref="MaxLoops"/>.
    /// </summary>
    public List<uint> Heartbeats { get; } = [];

    /// <summary>Messages between voters of register epochs, in any order; at most <see cref="MaxRegisterBytes"/> each.</summary>
    public List<RegisterEnvelope> Registers { get; } = [];

    /// <summary>What clients have published at the sender, in that order; at most <see cref="MaxPublicationBytes"/> each.</summary>
    public List<Publication> Publications { get; } = [];

    /// <summary>How much of its memory budget the sender uses, in percent; 0 if the frame doesn't say.</summary>
    public uint MemoryPercent { get; set; }

    /// <summary>
    /// The sender's working memory budget in bytes, sent along with <see cref="MemoryPercent"/>; 0 if the frame doesn't say.
    /// </summary>
    public ulong MemoryBudget { get; set; }

    /// <summary>By how many bytes the records on the sender's disk may grow; 0 if the frame doesn't say.</summary>
    public ulong DiskSpace { get; set; }

    /// <summary>The disk space of the largest new replica that the sender can take; 0 if the frame does not say.</summary>
    public ulong ReplicaSpace { get; set; }

    /// <summary>The sender's event loop lag in milliseconds; 1 for no lag, and 0 if the frame doesn't say.</summary>
    public uint LoopLagMs { get; set; }

    /// <summary>A number that the receiver returns as <see cref="Pong"/>; 0 for none.</summary>
    public ulong Ping { get; set; }

    /// <summary>The <see cref="Ping"/> that this frame answers; 0 for none.</summary>
    public ulong Pong { get; set; }

    /// <summary>
    /// The time by the sender's clock, in milliseconds since 1970, along with <see cref="Pong"/>; 0 if the frame doesn't say.
    /// </summary>
    public ulong ClockMs { get; set; }

    /// <summary>
    /// If above 0, requests the receiver's <see cref="Report"/>, with its history since this time, in seconds since 1970.
    /// </summary>
    public ulong ReportFrom { get; set; }

    /// <summary>The report that the receiver of this frame requested; null for none.</summary>
    public NodeReport? Report { get; set; }

    /// <summary>The frame has nothing to send.</summary>
    public bool IsEmpty =>
        ReportFrom == 0 && Report is null
        && MemoryPercent == 0 && LoopLagMs == 0
        && Ping == 0 && Pong == 0
        && Heartbeats.Count == 0
        && Hello is null
        && Messages.Count == 0 && Registers.Count == 0
        && Requests.Count == 0 && Replies.Count == 0
        && Gossip.Count == 0
        && Publications.Count == 0
        && Moves.Count == 0;

    /// <summary>Empties the frame to fill it again; <see cref="ClusterId"/> stays.</summary>
    public void Clear()
    {
        Hello = null;
        Ping = 0;
        Pong = 0;
        ClockMs = 0;
        Messages.Clear();
        Requests.Clear();
        Replies.Clear();
        Gossip.Clear();
        Moves.Clear();
        Heartbeats.Clear();
        Registers.Clear();
        Publications.Clear();
        MemoryPercent = 0;
        MemoryBudget = 0;
        DiskSpace = 0;
        ReplicaSpace = 0;
        LoopLagMs = 0;
        ReportFrom = 0;
        Report = null;
    }

    /// <summary>
    /// The approximate size of a message in a frame, in bytes, with which a sender keeps a frame below the size limit. The constants here
    /// and in the overloads are rough allowances for the fixed fields and for protobuf's tags.
    /// </summary>
    public static int ApproximateBytes(Message message)
    {
        var bytes = 64;
        switch (message)
        {
            case AppendEntries append:
                foreach (var entry in append.Entries)
                {
                    bytes += entry.Payload.Length + 24;
                }

                break;
            case InstallSnapshot chunk:
                bytes += chunk.Data.Length;
                break;
            case RequestVoteReply vote:
                bytes += vote.Known.Count * 48;
                break;
            default:
                break;
        }

        return bytes;
    }

    /// <summary>The approximate size of a request in a frame, in bytes.</summary>
    public static int ApproximateBytes(in CallRequest request) =>
        128
        + request.Command.Key.Length
        + request.Command.Value.Length
        + (request.Command.WriteIdentity is WriteIdentity.ByKey byKey ? byKey.Key.Length : 0)
        + request.Key.Length
        + request.Scan.From.Length
        + request.Scan.Prefix.Length
        + (request.Scan.Keys?.Sum(static key => key.Length + 4) ?? 0)
        + (request.Watch is { } watch ? watch.Filter.Bytes.Length + (sizeof(ulong) * watch.WatchedFilters.Count) : 0);

    /// <summary>The approximate size of a reply in a frame, in bytes.</summary>
    public static int ApproximateBytes(in CallReply reply)
    {
        var bytes = 128 + reply.Result.Value.Length;
        if (reply.Watch is { } watch)
        {
            foreach (var watchEvent in watch.Events)
            {
                bytes += watchEvent.Cost;
            }
        }

        if (reply.Page is { } page)
        {
            foreach (var record in page.Records)
            {
                bytes += record.Key.Length + record.Value.Length + 64;
            }
        }

        return bytes;
    }
}

/// <summary>Describes the process at one end of a stream.</summary>
/// <param name="Version">The protocol version.</param>
/// <param name="Node">The sender.</param>
/// <param name="Incarnation">The sender's data directory, for every message of the stream; none for a router.</param>
/// <param name="BootNumber">Grows at each start of one incarnation.</param>
/// <param name="ClusterId">The cluster; 0 if the sender has none yet.</param>
/// <param name="Http">The sender's HTTP address, or null.</param>
/// <param name="Rpc">The sender's RPC address; null for a router that does not listen on one.</param>
/// <param name="IsRouter">The sender has no replicas.</param>
public sealed record Hello(
    uint Version,
    NodeId Node,
    Incarnation Incarnation,
    ulong BootNumber,
    ulong ClusterId,
    string? Http,
    string? Rpc,
    bool IsRouter)
{
    /// <summary>The only shard of which the node takes replicas; null if it takes any.</summary>
    public ShardId? OnlyShard { get; init; }

    /// <summary>The program that the process runs.</summary>
    public Release Release { get; init; } = Release.Own;

    /// <summary>A random number from the start of the process; 0 for a release that has none.</summary>
    public ulong Process { get; init; }

    /// <summary>
    /// The flags with which the cluster was started, one a line, for people; null for a router.
    /// </summary>
    public string? FirstFlags { get; init; }

    /// <summary>
    /// The bootstrap id that a cluster of an earlier release got when its upgrade was finished. It is 0 before that, and for
    /// a later cluster, whose <see cref="ClusterId"/> contains its bootstrap id.
    /// </summary>
    public ulong AssignedBootstrapId { get; init; }

    /// <summary>The node's data directory joined an existing cluster, so it has not begun one.</summary>
    public bool HasJoined { get; init; }

    /// <summary>How many streams the process can serve for one peer: one for each of its event loops.</summary>
    public int MaxStreams { get; init; } = 1;

    /// <summary>From the dialling side: 0 on the main stream, and from 1 on the loop streams that follow it.</summary>
    public int StreamNumber { get; init; }

    /// <summary>From the dialling side: identifies the main stream to which a loop stream belongs.</summary>
    public ulong ConnectionNumber { get; init; }

    /// <summary>Distinguishes this process from all other processes of its node.</summary>
    public ProcessName Name => new(Incarnation, Process);
}

/// <summary>A message and its group.</summary>
public readonly record struct PeerEnvelope(GroupId Group, Message Message);

/// <summary>An encoded message between two voters of a register epoch, and their group.</summary>
/// <param name="Group">The group.</param>
/// <param name="Message">Encoded by Shards/Hosting/Epochs/RegisterMessageCodec.cs.</param>
public readonly record struct RegisterEnvelope(GroupId Group, ReadOnlyMemory<byte> Message)
{
    /// <summary>The approximate size in a frame, in bytes.</summary>
    public int Cost => Message.Length + 32;
}

/// <summary>An encoded message about a move of slots, and its destination.</summary>
/// <param name="Group">The group whose leader the message is for.</param>
/// <param name="Message">Encoded by Shards/Hosting/Moves/MoveMessageCodec.cs.</param>
/// <param name="PassOn">The receiver forwards the message to that leader. The forwarded copy has this unset, so there is only one
/// hop.</param>
public readonly record struct MoveEnvelope(GroupId Group, ReadOnlyMemory<byte> Message, bool PassOn = false);

/// <summary>The kind of a forwarded request.</summary>
public enum CallKind : byte
{
    /// <summary>A write, or Redis commands that read: <see cref="CallRequest.Command"/>.</summary>
    Command = 1,

    /// <summary>A get: <see cref="CallRequest.Key"/>.</summary>
    Get = 2,

    /// <summary>A page of a scan: <see cref="CallRequest.Scan"/>.</summary>
    Scan = 3,

    /// <summary>An administrative request: <see cref="CallRequest.Change"/>. It is never forwarded.</summary>
    Change = 4,

    /// <summary>A request for events: <see cref="CallRequest.Watch"/>. Any replica answers; it is never forwarded.</summary>
    Watch = 5,

    /// <summary>A question to the process itself, in <see cref="CallRequest.Key"/>. Only for processes that read level 8.</summary>
    Inquiry = 6,
}

/// <summary>
/// A client's request, forwarded to a node that may lead the shard. Create it with <see cref="Write"/>, <see cref="Get"/> or
/// <see cref="ScanPage"/>.
/// </summary>
/// <param name="Id">A number that the sender chose, unique in its direction of the stream; the reply has it too.</param>
/// <param name="Shard">The shard.</param>
/// <param name="Hops">How often the request was forwarded before; 0 to 15.</param>
/// <param name="TimeoutMs">The time left, 1 to 600,000. The factory methods clamp their argument to this range.</param>
/// <param name="Stale">For reads: the replica's state may be stale.</param>
/// <param name="Kind">Which of the following fields is used.</param>
/// <param name="Command">The write.</param>
/// <param name="Key">The key to get.</param>
/// <param name="Scan">The bounds of the page.</param>
public readonly record struct CallRequest(
    ulong Id,
    ShardId Shard,
    int Hops,
    int TimeoutMs,
    bool Stale,
    CallKind Kind,
    Command Command,
    ReadOnlyMemory<byte> Key,
    ScanRequest Scan)
{
    /// <summary>The request may change a record: without a reply its outcome is unknown.</summary>
    public bool IsWrite => Kind == CallKind.Command && !Command.IsRead;

    /// <summary>For <see cref="CallKind.Get"/>: eviction does not count the read as a use of the record.</summary>
    public bool IsNoTouch { get; init; }

    /// <summary>The encoded administrative request; null unless <see cref="CallKind.Change"/>.</summary>
    public Protos.ShardChange? Change { get; init; }

    /// <summary>The request for events; null unless <see cref="CallKind.Watch"/>.</summary>
    public WatchPull? Watch { get; init; }

    /// <summary>
    /// Requests events from a replica. If there are none, the replica waits for them until the timeout.
    /// </summary>
    public static CallRequest WatchOf(ulong id, ShardId shard, int timeoutMs, WatchPull watch) =>
        CallCodec.Asserted(
            new(id, shard, 0, CallCodec.TimeInRange(timeoutMs), false, CallKind.Watch, default, default, default) { Watch = watch });

    /// <summary>Sends an encoded administrative request.</summary>
    public static CallRequest ChangeOf(ulong id, ShardId shard, int timeoutMs, Protos.ShardChange change) =>
        CallCodec.Asserted(
            new(id, shard, 0, CallCodec.TimeInRange(timeoutMs), false, CallKind.Change, default, default, default) { Change = change });

    /// <summary>Asks the process a question. The answer is the value of the result.</summary>
    public static CallRequest Inquiry(ulong id, ShardId shard, int timeoutMs, ReadOnlyMemory<byte> question) =>
        CallCodec.Asserted(new(id, shard, 0, CallCodec.TimeInRange(timeoutMs), false, CallKind.Inquiry, default, question, default));

    /// <summary>Forwards a write.</summary>
    /// <exception cref="ArgumentException">The receiver would refuse the request and close the stream, which all other requests
    /// use too.</exception>
    public static CallRequest Write(ulong id, ShardId shard, int hops, int timeoutMs, in Command command) =>
        CallCodec.Asserted(new(id, shard, hops, CallCodec.TimeInRange(timeoutMs), false, CallKind.Command, command, default, default));

    /// <summary>Forwards a get.</summary>
    /// <exception cref="ArgumentException">As for <see cref="Write"/>.</exception>
    public static CallRequest Get(ulong id, ShardId shard, int hops, int timeoutMs, ReadOnlyMemory<byte> key, bool stale) =>
        CallCodec.Asserted(new(id, shard, hops, CallCodec.TimeInRange(timeoutMs), stale, CallKind.Get, default, key, default));

    /// <summary>Forwards a page of a scan.</summary>
    /// <exception cref="ArgumentException">As for <see cref="Write"/>.</exception>
    public static CallRequest ScanPage(ulong id, ShardId shard, int hops, int timeoutMs, in ScanRequest scan, bool stale) =>
        CallCodec.Asserted(new(id, shard, hops, CallCodec.TimeInRange(timeoutMs), stale, CallKind.Scan, default, default, scan));
}

/// <summary>The reply to a <see cref="CallRequest"/>.</summary>
/// <param name="Id">The number of the request.</param>
/// <param name="Result">The result of a write or a get; default for a scan.</param>
/// <param name="Page">The result of a scan; else null.</param>
/// <param name="Leader">The shard's leader, as far as the replying node knows; none if unknown.</param>
/// <param name="LeaderHttp">The leader's HTTP address, or null.</param>
/// <param name="Detail">For an error: an explanation, or null.</param>
public readonly record struct CallReply(ulong Id, CommandResult Result, ScanPage? Page, NodeId Leader, string? LeaderHttp, string? Detail)
{
    /// <summary>How the request ended.</summary>
    public ResultCode Code => Page?.Code ?? Result.Code;

    /// <summary>The encoded reply to an administrative request; else null. Also null if the receiver does not know the shard.</summary>
    public Protos.ChangeResult? Change { get; init; }

    /// <summary>The result of a watch; else null. Also null if the receiver has no replica.</summary>
    public WatchReply? Watch { get; init; }

    /// <summary>
    /// The shard's mode at the replica that served the request; async if the result may come from that mode. Null if unknown.
    /// </summary>
    public ShardMode? Mode { get; init; }
}
