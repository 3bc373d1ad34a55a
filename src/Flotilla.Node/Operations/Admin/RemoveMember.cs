using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Quorum;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Shards.Hosting;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>
/// Asks a shard's leader to remove a member. <see cref="RemoveNode"/> sends the request. Unless a voter is dead, the leader only marks it
/// as drained if another node can take its copy, and placement then swaps the two.
/// </summary>
/// <param name="Node">The member.</param>
/// <param name="Directory">Remove the node only if it is a member with this data directory; none for any directory.</param>
/// <param name="AtOnce">Do not wait for a successor.</param>
internal sealed record RemoveMember(NodeId Node, Incarnation Directory, bool AtOnce = false) : AdminRequest
{
    /// <inheritdoc/>
    public override Task<AdminReply> HandleAsync(AdminContext context) =>
        new MemberRemoval(context.Cluster, context.Services.Transport, context.Services.Survey).RunAsync(context, this);
}

/// <summary>The leader's side of <see cref="RemoveMember"/>.</summary>
internal sealed class MemberRemoval(ClusterState cluster, PeerTransport transport, FleetSurvey survey)
{
    /// <summary>The time for a heartbeat and its answer, also through busy loops.</summary>
    private static readonly TimeSpan HeartbeatTimeout = TimeSpan.FromMilliseconds(120);

    /// <summary>The time in which the machine of a dead process refuses a connection. It must fit into the time for an answer.</summary>
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromMilliseconds(300);

    /// <summary>A node that has been silent for less than this may be restarting.</summary>
    private static readonly TimeSpan RestartTime = TimeSpan.FromMinutes(1);

    /// <summary>Whether a shard has too few working voters without this one.</summary>
    public static bool NeedsSuccessor(ShardMembership shard, NodeId voter, int replicas) =>
        shard.Working.Except(shard.Drained).Count(other => other != voter) < replicas;

    /// <summary>Whether a drained voter should leave before its successor has a copy. A pause or a restart is no reason for that.</summary>
    public static bool IsLost(Silences silences, ShardRoute route, NodeId voter, Incarnation directory)
    {
        var blocksWrites = route.Facts.Mode is ShardMode.Sync or ShardMode.Chain;
        return silences.IsReplaced(voter, directory)
            || silences.IsDead(voter)
            || (blocksWrites && silences.UnbrokenOf(voter) >= RestartTime);
    }

    /// <summary>
    /// Handles the request. A voter that has just died or hangs still looks alive for a moment. So the remaining voters must answer a
    /// heartbeat that was sent after the request arrived.
    /// </summary>
    public async Task<AdminReply> RunAsync(AdminContext context, RemoveMember request)
    {
        var local = context.Local;
        var round = await local.RunOnLoopAsync(
            static (replica, clock) => replica.Raft.BeginRound(clock.Now), otherwise: ulong.MaxValue, context.Timeout);
        await Machine.Current.Delay(HeartbeatTimeout);
        var waitsForSuccessor = !request.AtOnce && await WaitsForSuccessorAsync(local, request.Node);
        return await context.ReplyOnLoopAsync((_, clock) => Remove(local, request, round, waitsForSuccessor, clock));
    }

    // Whether the voter should stay until another node has its copy (be drained), instead of leaving at once. For a voter that is
    // already drained, placement decides when there is no successor.
    private async Task<bool> WaitsForSuccessorAsync(HostedReplica local, NodeId voter)
    {
        if (survey.Replicas is not { } replicas || cluster.Table.Of(local.Genesis.Shard) is not { } route)
        {
            return false;
        }

        var members = local.Members;
        var shard = survey.Of(route, ShardMembers.Of(default, members), node => members.Find(node)?.Incarnation ?? default) with
        {
            Bytes = MemoryMonitor.BytesOf(local.Status),
        };
        var fleet = survey.Take();
        var mayFindSuccessor = shard.Drained.Contains(voter)
            || shard.Learners.Except(shard.Silent).Any()
            || !PlacementRule.BestAddition(shard, fleet).IsNone
            || fleet.Nodes.Any(node => !shard.Has(node.Id) && !fleet.IsDrained(node.Id) && MayReturn(node));
        if (!mayFindSuccessor || !shard.Voters.Contains(voter) || !NeedsSuccessor(shard, voter, replicas))
        {
            return false;
        }

        if (IsLost(survey.Silences, route, voter, members.Find(voter)?.Incarnation ?? default))
        {
            return false;
        }

        // Once the node is being drained in one shard, its removal waits for a successor in all shards.
        var hasBegun = shard.Drained.Contains(voter) || cluster.Table.Shards.Any(other => other.Members.Drained.Contains(voter));
        return hasBegun || !shard.Silent.Contains(voter) || await MayBePausedAsync(voter);
    }

    /// <summary>Whether a node that can't take a replica now may be able to soon.</summary>
    private bool MayReturn(FleetNode node)
    {
        if (survey.Silences.IsInMaintenance(node.Id))
        {
            return true;
        }

        if (!cluster.IsAlive(node.Id))
        {
            return survey.Silences.UnbrokenOf(node.Id) < RestartTime;
        }

        // A node that answers may refuse replicas only for a moment, such as while it is short of memory.
        return !node.TakesReplicas && survey.MayHoldReplicas(node.Id);
    }

    /// <summary>Whether a silent node may only be paused or partitioned: it was heard lately, and its port does not refuse.</summary>
    private async Task<bool> MayBePausedAsync(NodeId node)
    {
        if (survey.Silences.UnbrokenOf(node) >= RestartTime)
        {
            return false;
        }

        var probe = transport.MayRunAsync(node);
        await ((Task)probe).Within(ProbeTimeout).Quietly();
        return !probe.IsCompletedSuccessfully || await probe;
    }

    private AdminReply Remove(HostedReplica local, RemoveMember request, ulong round, bool waitsForSuccessor, ClockReading clock)
    {
        var raft = local.Replica.Raft;
        var id = request.Node;
        if (raft.CommittedConfiguration.Configuration.Find(id) is null && raft.Configuration.Find(id) is null)
        {
            return Exclude(local.Replica, request, clock);
        }

        var known = raft.IncarnationOf(id);
        if (!request.Directory.IsNone && !known.IsNone && known != request.Directory)
        {
            return new MemberReply(ChangeCode.Done, $"{id} is a member again, with another data directory", known);
        }

        if (raft.Configuration.Find(id) is null or { Suffrage: Suffrage.Outgoing })
        {
            return new MemberReply(ChangeCode.UnderWay, $"{id} is being removed", known);
        }

        var canBeDrained = raft.Configuration.IsVoter(id) && !raft.ReplicasDiffer;
        if (waitsForSuccessor && canBeDrained)
        {
            return Drain(local, id, clock);
        }

        // A node that is revoked, or whose data can't be trusted, must leave even if that stops writes.
        var mustLeave = request.AtOnce || raft.ReplicasDiffer;
        if (!mustLeave && cluster.Table.Of(local.Genesis.Shard) is { } route)
        {
            var shard = survey.Of(route, ShardMembers.Of(default, raft.Configuration), raft.IncarnationOf);
            if (shard.NeedsForWrites(id))
            {
                return new MemberReply(
                    ChangeCode.WouldStop,
                    $"without {id} it would refuse writes, since {string.Join(", ", shard.Full)} can't store any. "
                        + "Free disk space there, or add another node first",
                    known);
            }
        }

        return RemoveAtOnce(local.Replica, id, round, clock);
    }

    // Handles a node that is no member (any more), by recording it as removed. Swapping a member for its successor does not record that.
    // Without the record, balancing would give replicas to a removed node that has a zone.
    private AdminReply Exclude(Replica replica, RemoveMember request, ClockReading clock)
    {
        var id = request.Node;
        var directory = request.Directory;
        var couldGetReplicas = cluster.ZoneOf(id) is not null;
        var isCurrentDirectory = !directory.IsNone && directory == cluster.DirectoryOf(id);
        var needsRecord = couldGetReplicas && isCurrentDirectory
            && !replica.Raft.CommittedConfiguration.Configuration.Removed.Contains(new RemovedMember(id, directory));
        if (needsRecord)
        {
            _ = replica.ChangeMembers(raft => raft.Exclude(new RemovedMember(id, directory), clock.Now));
        }

        return new AdminReply(needsRecord ? ChangeCode.UnderWay : ChangeCode.Done, $"{id} is not a member");
    }

    private static AdminReply Drain(HostedReplica local, NodeId id, ClockReading clock)
    {
        var replica = local.Replica;
        var known = replica.Raft.IncarnationOf(id);
        var configuration = replica.Raft.Configuration;
        if (configuration.Find(id) is { IsDrained: true } member)
        {
            var successor = member.IsMoving ? $"{configuration.Copy} has its copy" : "another node has its copy";
            return new MemberReply(ChangeCode.UnderWay, $"{id} stays until {successor}{local.News.Meter.Describe()}", known);
        }

        return replica.ChangeMembers(raft => raft.Drain(id, clock.Now)) switch
        {
            ChangeOutcome.Accepted => new MemberReply(ChangeCode.UnderWay, $"{id} stays until another node has its copy", known),
            var other => MemberReply.NotAccepted(other, replica),
        };
    }

    private AdminReply RemoveAtOnce(Replica replica, NodeId id, ulong round, ClockReading clock)
    {
        var raft = replica.Raft;
        var known = raft.IncarnationOf(id);
        NodeId[] remaining = [.. raft.Configuration.Voters.Where(voter => voter != id)];
        var down = remaining.Where(voter => !cluster.IsAlive(voter) || !raft.HasAnswered(voter, round)).ToArray();
        var isVoter = raft.Configuration.IsVoter(id);
        var answering = remaining.Length - down.Length;
        if (isVoter && remaining.Length > 0 && answering < Majority.Of(remaining.Length))
        {
            return new MemberReply(
                ChangeCode.WouldStop,
                $"without {id} its voters are {string.Join(", ", remaining)}, and {string.Join(", ", down)} can't be reached: it would "
                    + "stop. Start the nodes that are down, or remove them first",
                known);
        }

        var inSync = replica.Modes.InSync;
        if (isVoter && inSync.Count > 0 && remaining.Count(inSync.Contains) < Majority.Of(remaining.Length))
        {
            return new MemberReply(
                ChangeCode.WouldStop,
                $"without {id} its voters are {string.Join(", ", remaining)}, of which too few are in sync ({string.Join(", ", inSync)}): "
                    + "wait until the others have caught up, or switch to raft first",
                known);
        }

        return replica.RemoveMember(id, clock) switch
        {
            ChangeOutcome.Accepted or ChangeOutcome.AlreadyDone =>
                new MemberReply(ChangeCode.UnderWay, $"{id} is being removed", known),
            ChangeOutcome.LastVoter when replica.Ownership.State == ShardState.Joining && survey.Replicas is not null => new MemberReply(
                ChangeCode.UnderWay, $"it is new, and {id} stays until it has another voter", known),
            ChangeOutcome.LastVoter => new MemberReply(
                ChangeCode.LastVoter,
                $"{id} is its last voter, with the only copy of its records: add another node first",
                known),
            var other => MemberReply.NotAccepted(other, replica),
        };
    }
}
