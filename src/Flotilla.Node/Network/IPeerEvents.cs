using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;

namespace Flotilla.Node.Network;

/// <summary>
/// Receives what other processes send, and learns when a stream (the connection to one of them) opens or ends. Event loops call these
/// methods, so they must not block.
/// </summary>
internal interface IPeerEvents
{
    /// <summary>The highest format level of the cluster's shards. Processes that can't read it are refused.</summary>
    int Level { get; }

    /// <summary>Whether a name belongs to a node, so that no router may use it.</summary>
    bool IsNode(NodeId name);

    /// <summary>All messages of one frame were passed on, so the event loops that received them can be woken now.</summary>
    void OnAll();

    /// <summary>A Raft message has arrived.</summary>
    void OnMessage(Hello from, in PeerEnvelope envelope);

    /// <summary>A message from another voter of a shard in mode quorum or async has arrived.</summary>
    /// <exception cref="PeerFormatException">The message can't be read; the stream is closed.</exception>
    void OnRegister(Hello from, in RegisterEnvelope envelope);

    /// <summary>Another node has forwarded a request.</summary>
    void OnRequest(PeerSession session, in CallRequest request);

    /// <summary>An encoded gossip message has arrived.</summary>
    void OnGossip(Hello from, ReadOnlyMemory<byte> message);

    /// <summary>A heartbeat of another node's event loop has arrived. It stands for the heartbeats of the loop's idle groups.</summary>
    void OnHeartbeat(Hello from, uint loop);

    /// <summary>This process's event loop lag, in milliseconds. Other nodes are notified when it changes.</summary>
    int LoopLagMs { get; }

    /// <summary>The other side's <see cref="LoopLagMs"/> has changed.</summary>
    void OnLoopLag(Hello from, int ms);

    /// <summary>The other side of a stream has reported its time (<see cref="PeerSession.Clock"/>).</summary>
    void OnClock();

    /// <summary>A message about a move of slots has arrived.</summary>
    /// <exception cref="PeerFormatException">The message can't be read; the stream is closed.</exception>
    void OnMove(in MoveEnvelope envelope);

    /// <summary>A pub/sub message, or the count of such messages, has arrived from the other side.</summary>
    void OnPublication(PeerSession from, in Publication publication);

    /// <summary>The other side requests this node's report, with the history since <paramref name="from"/> (Unix seconds).</summary>
    void OnReportRequested(PeerSession session, long from);

    /// <summary>A requested report has arrived.</summary>
    void OnReport(Hello from, NodeReport report);

    /// <summary>A stream is open. Nothing but the Hello was sent on it yet.</summary>
    void OnUp(PeerSession session);

    /// <summary>A stream has ended.</summary>
    void OnDown(PeerSession session);

    /// <summary>A peer's stream has ended and its host refused a new connection, so its process is gone.</summary>
    void OnGone(NodeId peer);

    /// <summary>There is news of whether a node's process runs. The reports about one node come in order.</summary>
    void OnPresence(NodeId node, Presence presence)
    {
    }

    /// <summary>
    /// A peer refuses this process, because it is connected to another one with the same data directory. The message is for the operator.
    /// </summary>
    void OnSecond(string reason);
}
