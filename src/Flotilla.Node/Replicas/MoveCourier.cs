using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Topology;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Replicas;

/// <summary>
/// Carries the messages about moves of hash slots between the leaders of two shards. It drops messages that it can't deliver, because
/// the leaders repeat them. If this node can't reach the other leader, it asks a third node to relay the message. That is safe, because the
/// logs of both shards decide each step, whoever sent the message. Thread-safe.
/// </summary>
/// <param name="cluster">The leaders.</param>
/// <param name="transport">The streams to other nodes.</param>
/// <param name="replicaOf">Returns this node's replica of a group, or null.</param>
internal sealed class MoveCourier(ClusterState cluster, PeerTransport transport, Func<GroupId, HostedReplica?> replicaOf)
{
    /// <summary>
    /// How long one node relays all messages before the next one is tried, in microseconds. It may not reach the leader either.
    /// </summary>
    private const long RelayTurnUs = 1_000_000;

    /// <summary>Sends messages to the leaders of the named groups. Never blocks.</summary>
    public void Send(IReadOnlyList<(ShardId Shard, GroupId Group, MoveMessage Message)> messages)
    {
        foreach (var (shard, group, message) in messages)
        {
            if (cluster.Table.Of(shard) is not { } route || route.Group != group)
            {
                continue;
            }

            var leader = route.Leader.Leader;
            if (leader == cluster.Self)
            {
                Deliver(group, message);
            }
            else if (transport.LinkOf(leader)?.Session is { } session && cluster.IsAlive(leader))
            {
                Send(session, new MoveEnvelope(group, MoveMessageCodec.Encode(message)));
            }
            else if (ChooseRelay(route, leader) is { } relay)
            {
                Send(relay, new MoveEnvelope(group, MoveMessageCodec.Encode(message), PassOn: true));
            }
        }
    }

    /// <summary>Handles a message from another node.</summary>
    public void Receive(in MoveEnvelope envelope)
    {
        var group = envelope.Group;
        MoveMessage message;
        try
        {
            message = MoveMessageCodec.Decode(envelope.Message);
        }
        catch (MalformedPayloadException e)
        {
            throw new PeerFormatException($"a message about a move can't be read: {e.Message}", e);
        }

        // Mark records that come from another node, because this node's throttle has not counted them yet.
        if (message is MoveMessage.Data data)
        {
            message = data with { IsFromOtherNode = true };
        }

        // The sender may have asked this node to relay the message. If this node has become the leader itself, it takes the message.
        if (envelope.PassOn
            && cluster.Table.Shards.FirstOrDefault(route => route.Group == group) is { Leader.Leader: var leader }
            && leader != cluster.Self)
        {
            if (transport.LinkOf(leader)?.Session is { } session)
            {
                NodeMetrics.MovesPassedOn.Add(1);
                Send(session, envelope with { PassOn = false });
            }
        }
        else
        {
            Deliver(group, message);
        }
    }

    private static void Send(PeerSession session, in MoveEnvelope envelope)
    {
        NodeMetrics.MoveBytes.Add(envelope.Message.Length);
        session.SendMove(envelope);
    }

    /// <summary>
    /// Chooses a node that may reach the leader when this one does not. Other voters of the shard come first, because they know
    /// best which node leads.
    /// </summary>
    private PeerSession? ChooseRelay(ShardRoute route, NodeId leader)
    {
        var living = transport.Links
            .Where(link => !link.IsRouter && link.Peer != leader && cluster.IsAlive(link.Peer) && link.Session is not null)
            .ToArray();
        var voters = living.Where(link => route.Voters.Contains(link.Peer)).ToArray();
        var candidates = (voters.Length > 0 ? voters : living).OrderBy(static link => link.Peer).ToArray();
        if (candidates.Length == 0)
        {
            return null;
        }

        // The candidates take turns by the clock, so no state is needed.
        var turn = NodeClock.Now.Microseconds / RelayTurnUs;
        return candidates[(int)(turn % candidates.Length)].Session;
    }

    private void Deliver(GroupId group, MoveMessage message)
    {
        if (replicaOf(group) is { } hosted)
        {
            hosted.Loop.Inbox.Post(LoopInput.ForAct(hosted, (replica, _) => replica.Moves.Receive(message)));
        }
    }
}
