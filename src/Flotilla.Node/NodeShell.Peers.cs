using Flotilla.Node.Cluster;
using Flotilla.Node.Gateways.Backups;
using Flotilla.Node.Network;
using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Raft.Quiet;
using Flotilla.Shards;
using Flotilla.Wire.Peers;
using Flotilla.Wire.Peers.Reports;
using Flotilla.Wire.Rpc;

namespace Flotilla.Node;

/// <content>Passes what arrives from other processes to the parts that handle it.</content>
public sealed partial class NodeShell : IPeerEvents
{
    /// <summary>The code that refuses the stream of another node for now. That node goes on waiting for this one.</summary>
    public const string NotYetCode = "not_yet";

    int IPeerEvents.Level => _cluster.Level;

    bool IPeerEvents.IsNode(NodeId name) => _cluster.Nodes.ContainsKey(name);

    // All messages of a frame have been delivered.
    void IPeerEvents.OnAll() => _replicas.Host.WakeLoops();

    void IPeerEvents.OnMessage(Hello from, in PeerEnvelope envelope) => _replicas.Receive(from, envelope);

    void IPeerEvents.OnRegister(Hello from, in RegisterEnvelope envelope) => _replicas.Host.Receive(from, envelope);

    void IPeerEvents.OnRequest(PeerSession session, in CallRequest request)
    {
        if (request.Kind is CallKind.Change or CallKind.Inquiry)
        {
            _network.Calls.Answer(session, request);
        }
        else
        {
            _requests.Serve(session, request);
        }
    }

    void IPeerEvents.OnReportRequested(PeerSession session, long from) => _operations.Reports.Answer(session, from);

    void IPeerEvents.OnReport(Hello from, NodeReport report) => _operations.Reports.Take(from, report);

    void IPeerEvents.OnGossip(Hello from, ReadOnlyMemory<byte> message) => _gossip.Receive(from, message);

    void IPeerEvents.OnHeartbeat(Hello from, uint loop) => _replicas.Hear(from, loop);

    int IPeerEvents.LoopLagMs => _replicas.LoopLagMs;

    void IPeerEvents.OnLoopLag(Hello from, int ms) => _replicas.HearLoopLag(from, ms);

    void IPeerEvents.OnClock() => _replicas.Clock.Refresh();

    void IPeerEvents.OnMove(in MoveEnvelope envelope) => _replicas.Receive(envelope);

    void IPeerEvents.OnPublication(PeerSession from, in Publication publication) => _broadcast.Receive(from, publication);

    void IPeerEvents.OnUp(PeerSession session)
    {
        session.CompareClocks(); // First, so that the peer's clock is known before an election over this stream can end.
        _broadcast.Greet(session);
        _operations.Reports.NoteUp(session.Remote);
        var remote = session.Remote;
        if (remote is { IsRouter: true, Http: { } http })
        {
            _cluster.LearnRouter(http);
        }

        if (!remote.IsRouter)
        {
            _cluster.Learn(remote.Node, new NodeAddresses(remote.Http, remote.Rpc, null));
            _cluster.LearnSingle(remote.Node, remote.OnlyShard is not null);
            _replicas.Meet(remote);
        }

        _gossip.Greet(session);
        _network.WakeRequestsFor(remote.Node);
    }

    void IPeerEvents.OnDown(PeerSession session)
    {
        _broadcast.Part(session);
        _operations.Reports.NoteDown(session.Remote);
    }

    void IPeerEvents.OnGone(NodeId peer) => _replicas.Miss(peer);

    void IPeerEvents.OnPresence(NodeId node, Presence presence) => _replicas.NotePresence(node, presence);

    // A peer is connected to a second process with this node's data directory.
    void IPeerEvents.OnSecond(string reason) => Fail(new NodeFailedException($"This process stops, and no longer votes: {reason}."));

    private async Task<CallReply> HandleCallAsync(CallRequest call)
    {
        if (call.Kind == CallKind.Inquiry)
        {
            return await _core.InsightCalls.AnswerAsync(call);
        }

        // The steps of a backup travel as the same kind of call as the commands of operators.
        if (BackupStepRequest.Decode(call) is { } step)
        {
            var reply = await _keptSnapshots.HandleAsync(call.Shard, step);
            return reply.Encode();
        }

        return await _operations.Admin.AnswerAsync(call);
    }
}
