using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards;
using Flotilla.Shards.Hosting;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>The kinds of <see cref="LoopInput"/>.</summary>
internal enum LoopInputKind : byte
{
    /// <summary>A client's request: <see cref="LoopInput.Payload"/> is the <see cref="Attempt"/>.</summary>
    Call,

    /// <summary>
    /// A Raft message: the payload is the <see cref="Message"/>, <see cref="LoopInput.Number"/> the sender's incarnation.
    /// </summary>
    Message,

    /// <summary>Every persist up to sequence <see cref="LoopInput.Number"/> is durable.</summary>
    Persisted,

    /// <summary>Entries were read back from the disk: the payload is an <c>IReadOnlyList&lt;Entry&gt;</c>.</summary>
    Fetched,

    /// <summary>A peer's process is gone. For every replica of the loop.</summary>
    PeerGone,

    /// <summary>
    /// A peer's stream is open: the payload is its <see cref="Hello"/>. For every replica of the loop that relied on an earlier
    /// process of that node.
    /// </summary>
    PeerProcess,

    /// <summary>Makes the loop adopt <see cref="LoopInput.Target"/> if that replica is new, and flush it. It has no other effect.</summary>
    Host,

    /// <summary>Run an <see cref="Action"/> on the loop's thread.</summary>
    Run,

    /// <summary>Run an action with the replica: the payload is an <c>Action&lt;Replica, ClockReading&gt;</c>. For rare inputs.</summary>
    Act,

    /// <summary>
    /// A message from another voter in mode quorum or async: the payload is the <see cref="RegisterMessage"/>,
    /// <see cref="LoopInput.Number"/> the sender's incarnation.
    /// </summary>
    RegisterMessage,

    /// <summary>Every persist of registers up to <see cref="LoopInput.Number"/> is durable.</summary>
    RegistersPersisted,
}

/// <summary>
/// One input of the event loop that runs the shards. There are very many, so it is one tagged struct instead of a class for each kind.
/// <para>A persist is a numbered write of a replica to the log. Registers replace the Raft log in the modes quorum and async, and have
/// messages and persists of their own. An incarnation is the id of a node's data directory.</para>
/// </summary>
/// <param name="Kind">The kind of input.</param>
/// <param name="Target">Its replica; null for all of the loop.</param>
/// <param name="Payload">Depends on the kind.</param>
/// <param name="Peer">The node that it concerns.</param>
/// <param name="Number">Depends on the kind.</param>
internal readonly record struct LoopInput(LoopInputKind Kind, HostedReplica? Target, object? Payload, NodeId Peer, ulong Number)
{
    public static LoopInput ForCall(HostedReplica target, Attempt call) => new(LoopInputKind.Call, target, call, default, 0);

    public static LoopInput ForMessage(HostedReplica target, NodeId from, Incarnation incarnation, Message message) =>
        new(LoopInputKind.Message, target, message, from, incarnation.Value);

    public static LoopInput ForRegister(HostedReplica target, NodeId from, Incarnation incarnation, RegisterMessage message) =>
        new(LoopInputKind.RegisterMessage, target, message, from, incarnation.Value);

    public static LoopInput ForPersisted(HostedReplica target, PersistSequence sequence) =>
        new(LoopInputKind.Persisted, target, null, default, sequence.Value);

    public static LoopInput ForRegistersPersisted(HostedReplica target, PersistNumber number) =>
        new(LoopInputKind.RegistersPersisted, target, null, default, number.Value);

    public static LoopInput ForFetched(HostedReplica target, NodeId to, IReadOnlyList<Entry> entries) =>
        new(LoopInputKind.Fetched, target, entries, to, 0);

    public static LoopInput ForPeerGone(NodeId peer) => new(LoopInputKind.PeerGone, null, null, peer, 0);

    public static LoopInput ForPeerProcess(Hello process) => new(LoopInputKind.PeerProcess, null, process, process.Node, 0);

    public static LoopInput ForAct(HostedReplica target, Action<Replica, ClockReading> what) =>
        new(LoopInputKind.Act, target, what, default, 0);

    public static LoopInput ForHost(HostedReplica target) => new(LoopInputKind.Host, target, null, default, 0);

    public static LoopInput ForRun(Action action) => new(LoopInputKind.Run, null, action, default, 0);
}
