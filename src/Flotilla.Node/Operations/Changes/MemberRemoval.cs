using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Raft.Membership;
using Flotilla.Raft.Quorum;
using Flotilla.Shards;
using Flotilla.Shards.Drivers.Placement;
using Flotilla.Shards.Hosting;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;

using Act = System.Func<
    Flotilla.Shards.Replica, Flotilla.Shards.Hosting.ClockReading, (Flotilla.Wire.Peers.ChangeReply Reply, string? Detail)>;

namespace Flotilla.Node.Operations.Changes;

/// <summary>
/// Removes a member at its shard's leader. Unless a voter is dead, it is only marked as drained if another node can take its copy, and
/// placement then swaps it. Each method returns what to do on the replica's loop. Thread-safe.
/// </summary>
internal sealed class MemberRemoval(ClusterState cluster, PeerTransport transport, FleetSurvey survey)
{
    private const int PollMs = 10;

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

    /// <summary>Answers <see cref="ChangeKind.ConfirmRemoval"/>: done if the replica may be deleted, and refused if it must stay.</summary>
    public static async Task<Act> ConfirmAsync(HostedReplica local, ShardChange change, TimeSpan timeout)
    {
        var deadline = NodeClock.Now.PlusMs(timeout.TotalMilliseconds / 2);
        var round = await ChangeServer.ActAsync(local, BeginRoundIfDue, otherwise: null, timeout);
        while (round is not null && NodeClock.Now < deadline && !await ChangeServer.ActAsync(local, IsConfirmed, otherwise: true, timeout))
        {
            await Machine.Current.Delay(PollMs);
        }

        return (replica, clock) =>
        {
            var code = (IsConfirmed(replica, clock) ? VerdictOf(replica) : RemovalVerdict.Wait) switch
            {
                RemovalVerdict.Delete => ChangeCode.Done,
                RemovalVerdict.Keep => ChangeCode.Refused,
                _ => ChangeCode.NotReady,
            };
            return (new ChangeReply(code, Index: replica.Raft.CommitIndex, Term: replica.Raft.Term), null);
        };

        RemovalVerdict VerdictOf(Replica replica) => replica.Raft.Judge(change.Node, change.Incarnation);

        (Term Term, ulong Number)? BeginRoundIfDue(Replica replica, ClockReading clock) =>
            VerdictOf(replica) == RemovalVerdict.Wait ? null : (replica.Raft.Term, replica.Raft.BeginRound(clock.Now));

        bool IsConfirmed(Replica replica, ClockReading _) =>
            round is var (term, number) && replica.Raft.Term == term && replica.Raft.IsConfirmed(number);
    }

    /// <summary>
    /// Answers <see cref="ChangeKind.RemoveMember"/>. A voter that has just died or hangs still looks alive for a moment. So the remaining
    /// voters must answer a heartbeat that was sent after the command arrived.
    /// </summary>
    public async Task<Act> RemoveAsync(HostedReplica local, ShardChange change, TimeSpan timeout)
    {
        var round = await ChangeServer.ActAsync(
            local, static (replica, clock) => replica.Raft.BeginRound(clock.Now), ulong.MaxValue, timeout);
        await Machine.Current.Delay(HeartbeatTimeout);
        var waits = !change.Force && await WaitsForSuccessorAsync(local, change.Node);
        return (_, clock) => Remove(local, change, round, waits, clock);
    }

    // Once a voter is drained, placement decides when there is no successor for it.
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
        if (!mayFindSuccessor
            || !shard.Voters.Contains(voter)
            || !NeedsSuccessor(shard, voter, replicas)
            || IsLost(survey.Silences, route, voter, members.Find(voter)?.Incarnation ?? default))
        {
            return false;
        }

        // Once the node is being drained in one shard, its removal waits for a successor in all shards.
        var hasBegun = shard.Drained.Contains(voter) || cluster.Table.Shards.Any(other => other.Members.Drained.Contains(voter));
        return hasBegun || !shard.Silent.Contains(voter) || await MayBePausedAsync(voter);

        // A node that answers may refuse replicas only for a moment, such as while it is short of memory.
        bool MayReturn(FleetNode node) => survey.Silences.IsInMaintenance(node.Id) || (cluster.IsAlive(node.Id)
            ? !node.TakesReplicas && survey.MayHoldReplicas(node.Id)
            : survey.Silences.UnbrokenOf(node.Id) < RestartTime);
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

    private (ChangeReply Reply, string? Detail) Remove(HostedReplica local, ShardChange change, ulong round, bool waits, ClockReading clock)
    {
        var raft = local.Replica.Raft;
        var id = change.Node;
        if (raft.CommittedConfiguration.Configuration.Find(id) is null && raft.Configuration.Find(id) is null)
        {
            return Exclude(local.Replica, change, clock);
        }

        var known = raft.IncarnationOf(id);
        if (!change.Incarnation.IsNone && !known.IsNone && known != change.Incarnation)
        {
            return (new ChangeReply(ChangeCode.Done, known), $"{id} is a member again, with another data directory");
        }

        if (raft.Configuration.Find(id) is null or { Suffrage: Suffrage.Outgoing })
        {
            return (new ChangeReply(ChangeCode.UnderWay, known), $"{id} is being removed");
        }

        if (waits && raft.Level >= FormatLevel.Placement && raft.Configuration.IsVoter(id) && !raft.ReplicasDiffer)
        {
            return Drain(local, id, clock);
        }

        // A node that is revoked, or whose data can't be trusted, must leave even if that stops writes.
        if (!change.Force && !raft.ReplicasDiffer && cluster.Table.Of(local.Genesis.Shard) is { } route
            && survey.Of(route, ShardMembers.Of(default, raft.Configuration), raft.IncarnationOf) is var shard && shard.NeedsForWrites(id))
        {
            return (
                new ChangeReply(ChangeCode.WouldStop, known),
                $"without {id} it would refuse writes, since {string.Join(", ", shard.Full)} can't store any. "
                    + "Free disk space there, or add another node first");
        }

        return RemoveAtOnce(local.Replica, id, round, clock);
    }

    // A swap does not record the member as removed. Without that record, balancing would give replicas to a removed node that has a zone.
    private (ChangeReply Reply, string? Detail) Exclude(Replica replica, ShardChange change, ClockReading clock)
    {
        var id = change.Node;
        var directory = change.Incarnation;
        var needsNote = replica.Raft.Level >= FormatLevel.Placement && cluster.ZoneOf(id) is not null
            && directory == cluster.DirectoryOf(id) && !directory.IsNone
            && !replica.Raft.CommittedConfiguration.Configuration.Removed.Contains(new RemovedMember(id, directory));
        if (needsNote)
        {
            _ = replica.ChangeMembers(raft => raft.Exclude(new RemovedMember(id, directory), clock.Now));
        }

        return (new ChangeReply(needsNote ? ChangeCode.UnderWay : ChangeCode.Done), $"{id} is not a member");
    }

    private static (ChangeReply Reply, string? Detail) Drain(HostedReplica local, NodeId id, ClockReading clock)
    {
        var replica = local.Replica;
        var known = replica.Raft.IncarnationOf(id);
        var configuration = replica.Raft.Configuration;
        if (configuration.Find(id) is { IsDrained: true } member)
        {
            var successor = member.IsMoving ? $"{configuration.Copy} has its copy" : "another node has its copy";
            return (new ChangeReply(ChangeCode.UnderWay, known), $"{id} stays until {successor}{local.News.Meter.Describe()}");
        }

        return replica.ChangeMembers(raft => raft.Drain(id, clock.Now)) switch
        {
            ChangeOutcome.Accepted => (new ChangeReply(ChangeCode.UnderWay, known), $"{id} stays until another node has its copy"),
            var other => ChangeServer.Refused(other, replica),
        };
    }

    private (ChangeReply Reply, string? Detail) RemoveAtOnce(Replica replica, NodeId id, ulong round, ClockReading clock)
    {
        var raft = replica.Raft;
        var known = raft.IncarnationOf(id);
        NodeId[] left = [.. raft.Configuration.Voters.Where(voter => voter != id)];
        var down = left.Where(voter => !cluster.IsAlive(voter) || !raft.HasAnswered(voter, round)).ToArray();
        if (left.Length > 0 && raft.Configuration.IsVoter(id) && left.Length - down.Length < Majority.Of(left.Length))
        {
            return (
                new ChangeReply(ChangeCode.WouldStop, known),
                $"without {id} its voters are {string.Join(", ", left)}, and {string.Join(", ", down)} can't be reached: it would "
                    + "stop. Start the nodes that are down, or remove them first");
        }

        var inSync = replica.Modes.InSync;
        if (inSync.Count > 0 && raft.Configuration.IsVoter(id) && left.Count(inSync.Contains) < Majority.Of(left.Length))
        {
            return (
                new ChangeReply(ChangeCode.WouldStop, known),
                $"without {id} its voters are {string.Join(", ", left)}, of which too few are in sync ({string.Join(", ", inSync)}): "
                    + "wait until the others have caught up, or switch to raft first");
        }

        return replica.RemoveMember(id, clock) switch
        {
            ChangeOutcome.Accepted or ChangeOutcome.AlreadyDone => (new ChangeReply(ChangeCode.UnderWay, known), $"{id} is being removed"),
            ChangeOutcome.LastVoter when replica.Ownership.State == ShardState.Joining && survey.Replicas is not null => (
                new ChangeReply(ChangeCode.UnderWay, known), $"it is new, and {id} stays until it has another voter"),
            ChangeOutcome.LastVoter => (
                new ChangeReply(ChangeCode.LastVoter, known),
                $"{id} is its last voter, with the only copy of its records: add another node first"),
            var other => ChangeServer.Refused(other, replica),
        };
    }
}
